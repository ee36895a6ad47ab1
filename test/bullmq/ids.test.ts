// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { addJobs } from '../../lib/bullmq/jobs/add-jobs.js';
import { findNative } from '../../lib/bullmq/jobs/find-jobs.js';
import { QueueBinding } from '../../lib/bullmq/connection/queue-binding.js';
import { digestOf, storedJobOf } from '../../lib/bullmq/jobs/stored-job.js';
import { sleep } from '../../lib/internal/time.js';
import { job, openSite } from '../support/site.js';
import { useVirtualTime } from '../support/time.js';

useVirtualTime();

describe.for([
  ['a backend with unique keys', {}],
  ['a broker', { unique: false, browse: false }],
] as const)('on %s, the first job of an id wins', ([, capabilities]) => {
  /** The id of a job is the first letter of its name. */
  const form = (name, opts = {}) =>
    storedJobOf(
      'default',
      { name, data: {}, opts: { jobId: name[0], ...opts }, timestamp: Date.now() },
      true,
    );

  async function open() {
    const site = await openSite(capabilities);
    const { queue } = site.process((_, call) => sleep(1).then(call));
    const binding = new QueueBinding({ queue }, 'default');
    return {
      binding,
      add: (...forms) => addJobs(binding, forms),
      names: async () =>
        (await site.servers.jobs.reserve(['default'], 100)).map(({ body }) => JSON.parse(body).class),
    };
  }

  it('in one call', async () => {
    const { add, names } = await open();
    const removed = { removeOnComplete: true };
    await add(form('a'), form('b', removed), form('c1'), form('c2', removed));
    expect(await names()).toEqual(['a', 'b', 'c1']);
  });

  it('among calls that wait for a producer that has crashed', async () => {
    const { add, names, binding } = await open();
    await binding.idLocks.update(digestOf('a'), () => ({ lastsMs: 5_000 }));
    await Promise.all(Array.from({ length: 50 }, (_, index) => add(form(`a${index}`))));
    expect(await names()).toEqual(['a0']);
  });
});

it('a failed job is found, and so keeps its id, if its worker has died before the settlement', async () => {
  const site = await openSite();
  const id = await site.queue.push(job(), { track: true });
  site.handler = () => Promise.reject(new Error('No.'));
  await site.dieBeforeSettlement();
  await site.skip(8);
  expect(await site.stateOf(id)).toBe('failed');
  expect(await findNative(new QueueBinding(site, 'default'), id)).toMatchObject({ id });
});
