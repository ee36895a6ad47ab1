// @module-tag release
import { createHook } from 'node:async_hooks';
import { expect, it, onTestFinished } from 'vitest';
import { waitFor } from '../support/eventually.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { newJob, openClient } from '../support/worker/client.js';

const CYCLES = 1_000;
/** A pool may open a few more connections, each with its timer. A leak would leave hundreds. */
const POOL_GROWTH = 40;

describeOnEachSite('starting and stopping workers', (servers, backend) => {
  it('leaves no timer, socket or listener', { timeout: 600_000 }, async () => {
    const [timers, warnings] = [new Set<number>(), [] as Error[]];
    const hook = createHook({
      init: (id, type) => void (type === 'Timeout' && timers.add(id)),
      destroy: (id) => void timers.delete(id),
    }).enable();
    const onWarning = (warning: Error) => warnings.push(warning);
    process.on('warning', onWarning);
    onTestFinished(() => void (hook.disable(), process.off('warning', onWarning)));
    const { client, push, log } = await openClient(servers);
    const Job = newJob();
    client.handle(Job, () => undefined);
    const resources = () => timers.size + process.getActiveResourcesInfo().length;
    const before = resources();
    for (let cycle = 0, pushed = 0; cycle < CYCLES; cycle += 1) {
      const worker = await client.workers.start();
      // On SQS, the stop of a worker that has polled takes a second.
      if (cycle % (backend === 'sqs' ? 50 : 2) === 0) {
        pushed += (await push(Job, [cycle], { track: true })).length;
        await waitFor('the job', () => log.event('job.succeeded').length === pushed);
      }
      await worker.stop();
    }
    // Node reports cleared timers in the next iteration of the event loop.
    await new Promise((resolve) => setImmediate(resolve));
    expect(resources() - before).toBeLessThan(POOL_GROWTH);
    expect(warnings).toEqual([]);
  });
});
