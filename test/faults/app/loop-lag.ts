import type { HistoryWriter } from '../history/history-writer.js';

const EVERY_MS = 50;
/** Shorter lags cannot affect a lease. */
const MIN_LAG_MS = 200;

/** Records event loop lag by the monotonic clock. It does not keep the process alive. */
export function watchLoopLag(history: HistoryWriter): NodeJS.Timeout {
  let before = process.hrtime.bigint();
  return setInterval(() => {
    const now = process.hrtime.bigint();
    const ms = Number((now - before) / 1_000_000n) - EVERY_MS;
    if (ms >= MIN_LAG_MS) history.write({ kind: 'lag', ms });
    before = now;
  }, EVERY_MS).unref();
}
