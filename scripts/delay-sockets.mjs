// Delays random TCP writes, as a busy machine would. Preload it to find tests that pass only if they win a race.
import { randomInt } from 'node:crypto';
import { Socket } from 'node:net';

const DELAYED_PERCENT = 5;
const LONGEST_MS = 80;

// Tests may replace the global function with a fake timer.
const realSetTimeout = setTimeout;

// A stream starts its next write only after this one has ended, so the bytes stay in order.
for (const name of ['_write', '_writev']) {
  const write = Socket.prototype[name];
  Socket.prototype[name] = function (...args) {
    const isDelayed = this.remotePort !== undefined && randomInt(100) < DELAYED_PERCENT;
    if (isDelayed) realSetTimeout(() => write.apply(this, args), randomInt(LONGEST_MS));
    else write.apply(this, args);
  };
}
