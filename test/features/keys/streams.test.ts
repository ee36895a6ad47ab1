// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { sleep } from '../../../lib/internal/time.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { deferred, eventually } from '../../support/eventually.js';
import type { FeatureFixture, Interceptor } from '../../support/feature-fixture.js';
import { job, openSite } from '../../support/site.js';
import { useVirtualTime } from '../../support/time.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from '../outbox/outbox-fixture.js';

useVirtualTime();

const BROKER = { unique: false, browse: false };
const REPLACE = { uniqueKey: 'k', onDuplicate: 'replace' } as const;
const ORDERED = { limits: { default: { perGroup: { concurrency: 1, ordered: true } } } };
const MOST_CHANGES = 300;

/** Each request takes `ms`. A fetched job is on its way for `fetchMs` more, as on a distant broker. */
function distant(ms: number, fetchMs = 0): Interceptor {
  return async (name, call) => {
    await sleep(ms);
    const result = await call();
    if (name === 'reserve') await sleep(fetchMs);
    return result;
  };
}

/** Changes a row every 20 ms, without waiting for the last change, until the key has run twice. */
async function change(push: (label: string, version: number) => Promise<unknown>, runs: readonly string[]) {
  const pushes: Promise<unknown>[] = [];
  while (runs.length < 2 && pushes.length < MOST_CHANGES) {
    pushes.push(push('changing', pushes.length));
    await sleep(20);
  }
  expect(runs.length).toBeGreaterThanOrEqual(2);
  await Promise.all(pushes);
  await push('last', 0);
  await eventually('a run of the last change', () => runs.at(-1) === 'last');
}

describe.for([
  ['in the backend', {}, {}],
  ['in an ordered group', {}, { group: 'g' }],
  ['in the state store', BROKER, {}],
] as const)('a key %s', ([, capabilities, place]) => {
  const options = 'group' in place ? ORDERED : {};
  const open = () => openSite({ ...capabilities, transactionalPush: true }, options);
  const push = ({ queue }: FeatureFixture, label: string, more: PushOptions = {}) =>
    queue.push(job(label), { ...REPLACE, ...place, ...more });

  it.for([
    ['push(), on slow servers', {}, 5, 100],
    ['a tracked push, with a slow fetch', { track: true }, 1, 100],
    ['transactions', COMMITTED, 1, 0],
    ['transactions, on slow servers', COMMITTED, 5, 100],
  ] as const)(
    'runs while it is replaced every 20 ms through %s',
    { tags: ['release'] },
    async ([, more, ms, fetchMs]) => {
      const site = await open();
      let [running, mostRunning] = [0, 0];
      site.handler = async () => {
        mostRunning = Math.max(mostRunning, (running += 1));
        await sleep(30);
        running -= 1;
      };
      const producers = [0, 1].map(() => site.process(distant(ms), options));
      for (const _ of producers) site.process(distant(ms, fetchMs), options).start({ concurrency: 5 });
      await change((label, version) => push(producers[version % 2], label, more), site.runs);
      expect(mostRunning).toBe(1);
    },
  );

  it.for([{}, COMMITTED])(
    'runs a job that is replaced before it starts once, and then its replacement',
    async (more) => {
      const site = await open();
      const [producer, fetched, replaced] = [site.process(undefined, options), deferred(), deferred()];
      site.handler = (_, { label }) => label === 'old' && Promise.reject(new Error('Failed.'));
      await push(producer, 'old', { maxAttempts: 3 });
      const held: Interceptor = async (name, call, [kind]) => {
        if (name === 'state.read' && kind !== 'job') await (fetched.resolve(), replaced.promise);
        return call();
      };
      const running = site.process(held, options).worker().processNext(1);
      await fetched.promise;
      await sleep(5);
      await push(producer, 'new', more);
      replaced.resolve();
      await running;
      await site.skip(2);
      expect(await site.runAll()).toEqual(['old', 'new']);
    },
  );

  it('never runs while each replacement has a delay', async () => {
    const site = await open();
    const producer = site.process(undefined, options);
    await push(producer, 'first');
    await push(producer, 'second', COMMITTED);
    await site.process(undefined, options).worker().processNext(1);
    await push(producer, 'delayed', { delaySeconds: 600 });
    expect(await site.runAll()).toEqual([]);
  });
});

it('runs a key that is replaced every 20 ms through an outbox', async () => {
  const fixture = new OutboxFixture(await memoryOutbox(BROKER), {
    stateStore: 'db',
    intercept: distant(1, 100),
  });
  const worker = fixture.start();
  const push = (label: string) => fixture.queue.push(job(label), { ...REPLACE, ...COMMITTED });
  await change(push, fixture.begun);
  await worker.forceStop();
});

it.for([{}, BROKER])('runs a job that is rescheduled to now every 20 ms', async (capabilities) => {
  const site = await openSite(capabilities);
  const id = await site.queue.push(job(), { ...REPLACE, track: true, delaySeconds: 600 });
  site.process(distant(10, 100)).start();
  for (let left = MOST_CHANGES; left > 0 && site.runs.length === 0; left -= 1) {
    void site.queue.job(id).reschedule({ delaySeconds: 0 });
    await sleep(20);
  }
  expect(site.runs).toEqual(['a']);
});
