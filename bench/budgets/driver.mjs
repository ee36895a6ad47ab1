// A worker process of the benchmark `budgets`. Its jobs imitate calls to a language model.
import { setTimeout as pause } from 'node:timers/promises';
import { connectQueue, defineJob } from '../../dist/lib/index.js';
import { monotonicMs } from '../compare/monotonic-ms.mjs';
import { backendOf } from '../compare/testbed.mjs';

const OVERESTIMATE = 2;
const Call = defineJob('bench.call');

export async function open({ ours }, { limits }) {
  const backend = await backendOf(ours, { stateStore: true, limits: { default: limits } });
  const client = await connectQueue(backend, { logger: false });
  const calls = [];
  client.handle(Call, async ({ data }, delivery) => {
    const call = { ...data, askedAt: monotonicMs() };
    calls.push(call);
    const spent = await delivery.spend(OVERESTIMATE * data.amount);
    call.grantedAt = monotonicMs();
    await pause(data.ms);
    await spent.correct(data.amount);
  });
  return { client, calls };
}

export const commands = {
  async push({ client }, { jobs }) {
    await client.queue.pushMany(jobs.map(({ group, ...data }) => ({ job: new Call(data), group })));
  },
  work: async ({ client }, { concurrency }) => void (await client.workers.start({ concurrency })),
  /** Returns every call of `spend()`. One that never got its amount has no `grantedAt`. */
  async close({ client, calls }) {
    await client.close();
    return calls;
  },
};
