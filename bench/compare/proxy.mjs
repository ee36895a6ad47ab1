// Puts a TCP proxy between a library and its server. The proxy has its own process, so it does not slow the library.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

const script = fileURLToPath(new URL('proxy-process.mjs', import.meta.url));
const HOST = '127.0.0.1';

/** Calls `use` with a proxy that delays requests by `delayMs`. By default, it counts them only without a delay. */
export async function withProxy({ address }, { delayMs = 0, counts = delayMs === 0 }, use) {
  const child = fork(script, [JSON.stringify({ ...address, delayMs, counts })]);
  const answer = async () => (await once(child, 'message'))[0];
  try {
    const port = await answer();
    const rerouted = (key, value) => {
      if (key === 'host') return HOST;
      if (key === 'port') return port;
      if (key !== 'url' && key !== 'endpoint') return value;
      return Object.assign(new URL(value), { hostname: HOST, port }).href;
    };
    const traffic = () => {
      child.send('count');
      return answer();
    };
    return await use({
      reroute: (where) => JSON.parse(JSON.stringify(where), rerouted),
      traffic,
      requests: async () => (await traffic()).requests,
    });
  } finally {
    // The proxy exits when its last connection has closed, or with this process.
    if (child.connected) child.send('end');
    child.unref();
    child.channel?.unref();
  }
}
