import { faultHistory } from './fault-environment.js';

/**
 * Preloaded into workers. Of every three, one has a clock an hour ahead, one an hour behind, and one the correct time.
 * Timers and the monotonic clock are unaffected, as on a machine whose clock is wrong.
 */
const HOURS = [0, 1, -1] as const;
const HOUR_MS = 3_600_000;

const history = faultHistory();
const hours = HOURS[Number(history.name.split('-')[1]) % HOURS.length] ?? 0;

if (hours !== 0) {
  const now = Date.now.bind(Date);
  const shifted = (): number => now() + hours * HOUR_MS;
  globalThis.Date = new Proxy(Date, {
    construct: (target, args: unknown[], newTarget) =>
      Reflect.construct(target, args.length === 0 ? [shifted()] : args, newTarget) as object,
    apply: (target) => new target(shifted()).toString(),
    get: (target, key, receiver) =>
      key === 'now' ? shifted : (Reflect.get(target, key, receiver) as unknown),
  });
  history.write({ kind: 'fault', fault: 'clock-shifted', of: history.name, number: 1, detail: `${hours} h` });
}
