import { Queue as BullQueue } from 'bullmq';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Queue, Worker } from '../../lib/bullmq.js';
import { waitFor } from '../support/eventually.js';
import { PrivateRedis } from '../support/redis/private-server.js';
import { plainClient } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { exportFixture } from './export/fixture.js';
import { closing, HOUR } from './import/fixture.js';
import { jsonOf } from './support/command-line.js';

function warningsAbout(text: string): () => number {
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.filter(([message]) => String(message).includes(text)).length;
}

async function doctor(env: Record<string, string>, ...flags: string[]) {
  const { json } = await jsonOf(['doctor', ...flags], { env });
  return json.findings.filter(({ topic }) => topic === 'bullmq');
}

describe.runIf(isTested('redis'))('jobs that are left in BullMQ', () => {
  test('a worker and doctor warn of a queue with a prefix and braces, until it is imported', async () => {
    const { ours, ourOptions, old, env, runImport } = await exportFixture();
    const warnings = warningsAbout(old.qualifiedName);
    await ours.add('later', {}, { delay: HOUR });
    await old.upsertJobScheduler('yearly', { pattern: '0 3 1 7 *' });
    closing(new Worker(old.name, async () => {}, ourOptions));
    await waitFor('the warning', () => warnings() === 1);
    expect(await doctor(env)).toMatchObject([{ level: 'warning' }]);
    expect(await doctor(env, '--queue=another')).toEqual([]);
    await runImport();
    expect(await doctor(env)).toEqual([]);
  });

  test('a worker warns of a job that is added later', { tags: ['release'] }, async () => {
    const { ours, ourOptions, old, add } = await exportFixture();
    const warnings = warningsAbout(old.qualifiedName);
    closing(new Worker(old.name, async () => {}, ourOptions));
    const job = await ours.add('first', {});
    await waitFor('the job', () => job.isCompleted());
    expect(warnings()).toBe(0);
    await add(1);
    await waitFor('the warning', () => warnings() === 1);
  });

  test('a user without permission for those keys gets no error', async () => {
    const server = await PrivateRedis.start();
    onTestFinished(() => server.remove());
    const client = plainClient(new URL(server.url));
    onTestFinished(() => client.disconnect());
    const options = { connection: { url: server.url } };
    const env = { QUEUE_CONNECTION: 'redis', REDIS_URL: server.url };
    await closing(new BullQueue('mail', options)).add('old', {});
    await client.acl('SETUSER', 'default', '-scan');
    expect(await doctor(env, '--queue=mail')).toHaveLength(1);
    await client.acl('SETUSER', 'default', 'resetkeys', '~kinetis_queue:*');
    expect(await doctor(env, '--queue=mail')).toEqual([]);
    const onError = vi.fn();
    closing(new Worker('mail', async () => {}, options)).on('error', onError);
    const job = await closing(new Queue('mail', options)).add('new', {});
    await waitFor('the job', () => job.isCompleted());
    expect(onError).not.toHaveBeenCalled();
  });
});
