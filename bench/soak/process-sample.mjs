import { readdirSync, readlinkSync } from 'node:fs';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc');

/** Samples the process that it is called in. Call it before the application connects, because it counts only later sockets. */
export function processSampler() {
  const earlierSockets = openSockets();
  const lag = monitorEventLoopDelay({ resolution: 10 });
  lag.enable();
  return () => {
    const [lagP99Ms, lagMaxMs] = [lag.percentile(99), lag.max].map((nanos) => nanos / 1e6);
    collectGarbage();
    const { heapUsed, rss } = process.memoryUsage();
    // Ignore the pause that the garbage collection just caused.
    lag.reset();
    const sockets = earlierSockets === null ? null : openSockets() - earlierSockets;
    return { heapBytes: heapUsed, rssBytes: rss, sockets, lagP99Ms, lagMaxMs };
  };
}

/** Returns null if the operating system does not report them. */
function openSockets() {
  const folder = '/proc/self/fd';
  try {
    return readdirSync(folder).filter((fd) => isSocket(`${folder}/${fd}`)).length;
  } catch {
    return null;
  }
}

function isSocket(path) {
  try {
    return readlinkSync(path).startsWith('socket:');
  } catch {
    // Already closed, such as the descriptor that listed the folder.
    return false;
  }
}
