import { describe, expect, it } from 'vitest';
import { createHash } from 'node:crypto';
import type { NewJob } from '../../../lib/contract/index.js';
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
