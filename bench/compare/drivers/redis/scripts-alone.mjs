import { Redis } from 'ioredis';
import { queueKey } from '../../../../dist/lib/backends/redis/keyspace.js';
import { SCRIPTS } from '../../../../dist/lib/backends/redis/scripts.generated.js';

export const how = 'our scripts through ioredis, and nothing else of the package';

const keyOf = (key) => queueKey('kinetis_queue', 'default', key);
const NEW = 'q1|1|0|0|0|0||0|0||';

/**
 * With `parked`, an idle worker's reserve waits on the server behind a blocking command instead of for a notification.
 */
export async function open({ redis }, { parked = false }) {
  const [client, listener] = [new Redis(redis), new Redis(redis)];
  async function load({ source, keys }) {
    const head = [await client.script('LOAD', source), keys.length, ...keys.map(keyOf)];
    return (...args) => client.evalsha(...head, ...args);
  }
  const [store, reserve] = [await load(SCRIPTS.storePlain), await load(SCRIPTS.reserve)];
  const pushMany = (payloads) =>
    store('hints', 'default', NEW, payloads.map((payload) => `id\n${JSON.stringify(payload)}`).join('\n'));
  let woken = () => {};
  async function loop(limit, onJob) {
    for (let [turn, ended] = [0, []]; ; turn += 1) {
      const hint = new Promise((resolve) => (woken = resolve));
      const answer = await reserve(limit, 90_000, turn, '', ...ended);
      const end = answer.length - ended.length;
      ended = [];
      for (let at = 1; at < end; at += 3) {
        onJob(JSON.parse(answer[at + 1].slice(answer[at + 1].indexOf('{'))));
        ended.push(answer[at]);
      }
      if (ended.length > 0) continue;
      if (parked) client.blmove(keyOf('pending'), keyOf('pending'), 'RIGHT', 'RIGHT', 1).catch(() => {});
      else await hint;
    }
  }
  return {
    push: (payload) => pushMany([payload]),
    pushMany,
    async work(concurrency, onJob) {
      if (!parked) await listener.on('message', () => woken()).subscribe('hints');
      void loop(concurrency, onJob);
    },
    async close() {
      for (const connection of [client, listener]) connection.disconnect();
    },
  };
}
