import { describe, expect, it } from 'vitest';
import { createHash } from 'node:crypto';
import type { NewJob } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { newJob, newPrefix } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { keysOf } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

const JOBS = 5_000;

function keyed(index: number): NewJob {
  const uniqueKey = createHash('sha256').update(String(index)).digest('hex');
  return newJob({ uniqueKey, delaySeconds: index % 2 === 0 ? 0 : 3_600 });
}

describe.runIf(isTested('redis'))('a clear of thousands of jobs with unique keys', () => {
  it('counts them exactly, frees each key, and works in batches so that it does not block the server', async () => {
    const { prefix, client } = newPrefix();
    const { backend, recordScripts } = await openRecordedRedis(prefix);
    await backend.store(Array.from({ length: JOBS }, (_, index) => keyed(index)));
    const ran = recordScripts();
    expect(await backend.clear('mail')).toBe(JOBS);
    expect(ran().length).toBeGreaterThanOrEqual(JOBS / 1_000);
    expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([]);
    const again = await backend.store([keyed(0), keyed(1), keyed(0)]);
    expect(again.map(({ status }) => status)).toEqual(['applied', 'applied', 'duplicate']);
  });
});

describe.runIf(isTested('redis'))('a removal of jobs from a backlog', () => {
  async function backlog() {
    const { prefix, client } = newPrefix();
    const { backend, recordScripts } = await openRecordedRedis(prefix);
    const jobs = Array.from({ length: JOBS }, () => newJob());
    await backend.store(jobs);
    return { backend, recordScripts, client, key: `${prefix}:{mail}`, jobs };
  }

  it('leaves the others in their list if there are few, and leaves no flags', async () => {
    const { backend, client, key, jobs } = await backlog();
    const ids = [0, 2_500, JOBS - 1].map((index) => jobs[index]!.id);
    expect(await backend.removeJobs('mail', [...ids, 'unknown'])).toEqual(ids.toReversed());
    expect(await keysOf(client, key)).toEqual([`${key}:pending`]);
  });

  it('does not act on the flags of a caller that crashed', async () => {
    const { backend, client, key, jobs } = await backlog();
    await client.hset(`${key}:locators`, `?token ${jobs[7]!.id}`, '');
    expect(await backend.removeJobs('mail', [jobs[0]!.id])).toEqual([jobs[0]!.id]);
    expect(await backend.count('mail')).toMatchObject({ ready: JOBS - 1 });
  });

  it('finds every job although a malformed member returns to the list', async () => {
    const { backend, client, key, jobs } = await backlog();
    await client.rpush(`${key}:pending`, 'malformed');
    const held = [...(await backend.reserve(['mail'], 1))];
    const seen = new Set<string>();
    for await (const page of backend.scanJobs(['mail']).pages()) {
      for (const { id } of page) seen.add(id);
      await backend.settle(held.splice(0).map(({ receipt }) => SETTLEMENTS.release(receipt)));
    }
    expect(jobs.filter(({ id }) => !seen.has(id))).toEqual([]);
  });

  it('makes a batch member cheap to remove by its id', async () => {
    const { backend, recordScripts, jobs } = await backlog();
    const job = newJob({ args: { batch: '' } });
    await backend.store([{ ...job, header: { ...job.header, v: 2 } }, ...jobs.map(() => newJob())]);
    expect(await backend.removeJobs('mail', [job.id])).toEqual([]);
    const ran = recordScripts();
    expect(await backend.removeJob('mail', job.id)).toBe(true);
    expect(ran()).toHaveLength(1);
  });
});

describe.runIf(isTested('redis'))('a filtered clear of one group', () => {
  const jobsOf = (group: string, length: number, delaySeconds = 0): NewJob[] =>
    Array.from({ length }, () => ({ ...newJob({ delaySeconds }), group }));

  it('takes no more requests when other groups have many jobs', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    await backend.store(jobsOf('acme', 1));
    await backend.reserve(['mail'], 1);
    const requestsToClear = async (): Promise<number> => {
      await backend.store(jobsOf('acme', 2));
      const ran = recordScripts();
      expect(await backend.clearMatching('mail', { group: 'acme' })).toBe(2);
      return ran().length;
    };
    const alone = await requestsToClear();
    await backend.store([...jobsOf('acm', 1_100), ...jobsOf('acme 2', 1_100), ...jobsOf('late', 1_100, 60)]);
    expect(await requestsToClear()).toBe(alone);
    expect(await backend.count('mail')).toMatchObject({ ready: 2_200, delayed: 1_100, reserved: 1 });
  });

  it('removes more than one batch of its ready and delayed jobs', async () => {
    const { backend } = await openRecordedRedis(newPrefix().prefix);
    await backend.store([...jobsOf('a', 1), ...jobsOf('z', 1), ...jobsOf('z', 1, 60)]);
    await backend.store([...jobsOf('acme', 1_100), ...jobsOf('acme', 1_100, 60)]);
    expect(await backend.clearMatching('mail', { group: 'acme' })).toBe(2_200);
    expect(await backend.count('mail')).toMatchObject({ ready: 2, delayed: 1 });
  });
});
