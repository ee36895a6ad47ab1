// @module-tag release
// It starts a broker, and healthy requests must beat the short timeout that the blocked ones wait for.
import { describe, expect, it, onTestFinished } from 'vitest';
import type { RabbitMqBackend } from '../../../lib/backends/rabbitmq/rabbitmq.backend.js';
import { PublishNotConfirmedException, type ReservedItem } from '../../../lib/contract/index.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { findingsOf } from '../../cli/support/findings.js';
import { waitFor } from '../../support/eventually.js';
import { newJob } from '../../support/backends/jobs.js';
import { newPrivateRabbitmq } from '../../support/rabbitmq/private-server.js';
import { openRabbitMq, settleOne } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

const CONFIRM_TIMEOUT_MS = 2_000;

describe.runIf(isTested('rabbitmq'))('while the memory alarm of the broker is on', () => {
  it('pushes time out with one warning, and jobs are still fetched and acked', async () => {
    const server = await newPrivateRabbitmq();
    onTestFinished(() => server.remove());
    await server.start();
    const warnings: string[] = [];
    const context = { ...testBackendContext(), warn: (message: string) => void warnings.push(message) };
    const options = { url: server.url.href, confirmTimeoutMs: CONFIRM_TIMEOUT_MS };
    const backend = (await rabbitmq(options)(context)) as RabbitMqBackend;
    onTestFinished(() => backend.close());
    const jobs = [newJob({ queue: 'q' }), newJob({ queue: 'q' })];
    await backend.store(jobs);
    const [item] = await backend.reserve(['q'], 1);

    await server.control('set_vm_memory_high_watermark', 'absolute', '1MB');
    for (const _ of [1, 2]) {
      const [outcome] = await backend.store([newJob({ queue: 'q' })]);
      expect(outcome?.status).not.toBe('applied');
      expect(outcome).toHaveProperty('error', expect.any(PublishNotConfirmedException));
    }
    await waitFor('the warning', () => warnings.length > 0);
    expect(await backend.store([newJob({ queue: 'q' })])).toMatchObject([
      { error: { message: expect.stringContaining('memory') } },
    ]);
    // The copy cannot be published, so the original is redelivered.
    const released = await settleOne(backend, {
      operation: 'release',
      receipt: item?.receipt,
      changes: { attempts: 1 },
      delaySeconds: 0,
    });
    expect(released.status).toBe('unknown');
    const items: ReservedItem[] = [];
    await waitFor('both jobs', async () => items.push(...(await backend.reserve(['q'], 2))) === 2);
    const acks = items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] }) as const);
    expect(await backend.settle(acks)).toEqual([{ status: 'applied' }, { status: 'applied' }]);
    const another = await openRabbitMq(server.url, { connectionName: 'another' });
    await waitFor('the acknowledgements', async () => (await another.count('q')).ready === 0);
    expect((await another.checkServer()).write).toMatchObject({
      status: 'rejecting',
      message: expect.stringContaining('memory'),
    });
    const { findings } = await findingsOf({
      QUEUE_CONNECTION: 'rabbitmq',
      QUEUE_RABBITMQ_URL: server.url.href,
    });
    expect(findings.filter(({ message }) => message.includes('alarm'))).toMatchObject([
      { cause: 'rejecting' },
    ]);
    await backend.close();
    expect(await another.reserve(['q'], 10)).toEqual([]);
    expect(warnings).toEqual([expect.stringMatching(/alarm/)]);

    await server.control('set_vm_memory_high_watermark', '0.4');
    await backend.connect();
    await waitFor('a push after the alarm', async () => {
      const [outcome] = await backend.store([newJob({ queue: 'q' })]);
      return outcome?.status === 'applied';
    });
  }, 180_000);
});
