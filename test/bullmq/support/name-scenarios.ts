import { once } from 'node:events';
import * as bullMq5 from 'bullmq-5';
import type { Scenario } from './program.js';
import { LEAP_DAY, traced } from './tracing-scenarios.js';

export const nameScenarios: Record<string, Scenario> = {
  async 'toKey() indexes the values of children'(p) {
    const node = (name: string) => ({ name, queueName: p.queue.name });
    const flows = p.closeLater(new p.lib.FlowProducer(p.options));
    const { job, children } = await flows.add({ ...node('parent'), children: [node('child')] });
    await p.work(2, async ({ name }) => name, {}, '');
    const [child, values] = [children[0].job, await job.getChildrenValues()];
    for (const owner of [p.queue, child, p.worker(async () => 1, { autorun: false })])
      p.see(values[owner.toKey(child.id)]);
    p.see(
      p.lib.getParentKey(child.opts.parent) === p.queue.toKey(job.id),
      await job.getFailedChildrenValues(),
    );
  },

  async 'a completed job above 256 KiB is listed and retried with its data'(p) {
    await p.queue.add('mail', { attachment: 'x'.repeat(300_000) });
    await p.work(1, async () => 'y'.repeat(200_000), {}, '');
    const [job] = await p.queue.getCompleted();
    p.see(job.data.attachment.length, job.returnvalue.length);
    await job.retry('completed');
    await p.work(1, async ({ data }) => p.see(data.attachment.length), {}, '');
  },
};

/** These are compared with BullMQ 5. */
export const bullMq5Scenarios: Record<string, Scenario> = {
  async 'debounce is deduplication'(p) {
    // BullMQ 5 reports that it is ready before it listens.
    const lastEventId = p.lib === bullMq5 ? '0' : '$';
    const events = p.closeLater(new p.lib.QueueEvents(p.queue.name, { ...p.options, lastEventId }));
    await events.waitUntilReady();
    const debounced = once(events, 'debounced');
    for (const jobId of ['a', 'b'])
      p.see((await p.queue.add('a', {}, { jobId, debounce: { id: 'ada' } })).debounceId);
    p.see((await debounced)[0], await p.queue.count());
    p.see(await p.queue.getDebounceJobId('ada'), await p.queue.removeDebounceKey('ada'));
  },

  async 'repeatKeyHashAlgorithm makes the keys'(p) {
    const settings = { repeatKeyHashAlgorithm: 'sha256' };
    const queue = p.closeLater(new p.lib.Queue(p.queue.name, { ...p.options, settings }));
    await queue.add('a', {}, { repeat: { ...LEAP_DAY } });
    p.see(await queue.getRepeatableJobs(), await queue.removeRepeatable('a', LEAP_DAY));
  },

  async 'a repeatable job continues the trace of its add'(p) {
    const { queue, work, paths } = traced(p);
    await (await queue.add('a', {}, { repeat: { ...LEAP_DAY } })).promote();
    await work(1);
    await queue.removeRepeatable('a', LEAP_DAY);
    p.see(paths().filter((path) => /(process|removeRepeatable) \S+$/.test(path)));
  },
};
