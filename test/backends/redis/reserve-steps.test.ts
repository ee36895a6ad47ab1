import { describe, expect, it } from 'vitest';
import { idOf, newJob, newPrefix } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { isTested } from '../../support/servers.js';

const JOBS = 2_500;

describe.runIf(isTested('redis'))('a reserve of thousands', () => {
  it('runs in batches of a thousand, and returns all jobs in order', async () => {
    const { backend, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const jobs = Array.from({ length: JOBS }, () => newJob());
    await backend.store(jobs);
    const ran = recordScripts();
    const items = await backend.reserve(['mail', 'other'], 2 * JOBS);
    expect(items.map(idOf)).toEqual(jobs.map(({ id }) => id));
    expect(ran()).toHaveLength(3);
  });
});
