import { describe, expect, it, onTestFinished } from 'vitest';
import { eventually } from '../../support/eventually.js';
import { isTested } from '../../support/servers.js';
import { entriesFail, refuses } from '../../support/sqs/faults.js';
import { openSqs, useEmulator } from '../../support/sqs/queue.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

/** The code of a request, that of a batch's entry, and what the error must name. */
const CAUSES = [
  ['KmsDisabled', 'KMS.DisabledException', /KMS key.* disabled/],
  ['KmsNotFound', 'KMS.NotFoundException', /KmsMasterKeyId/],
  ['KmsAccessDenied', 'KMS.AccessDeniedException', /kms:Decrypt/],
  ['KmsInvalidState', 'KMS.KMSInvalidStateException', /KMS key.* deletion/],
  ['KmsInvalidKeyUsage', 'KMS.InvalidKeyUsageException', /ENCRYPT_DECRYPT/],
  ['KmsOptInRequired', 'KMS.OptInRequired', /subscri/],
] as const;

const naming = (cause: RegExp) => ({ code: 'QUEUE_SERVER_REFUSED', message: expect.stringMatching(cause) });

describe.runIf(isTested('sqs'))('a queue whose KMS key cannot be used', () => {
  const emulator = useEmulator();

  it.each(CAUSES)('%s is named, and is not retried', async (code, Code, cause) => {
    const { backend, gateway, queue } = await openSqs(emulator);
    const push = () => new WorkerFixture(backend).push('a', { queue });
    gateway.next(['SendMessageBatch'], refuses(400, code));
    await expect(push()).rejects.toMatchObject(naming(cause));
    gateway.next(['SendMessageBatch'], entriesFail([0], { Code, SenderFault: false }));
    await expect(push()).rejects.toMatchObject(naming(cause));
    gateway.next(['ReceiveMessage'], refuses(400, code));
    await expect(backend.reserve([queue], 1)).rejects.toMatchObject(naming(cause));
  });

  it('throttling by KMS is retried, and names the setting that reduces it', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    gateway.every(['SendMessageBatch'], refuses(400, 'KmsThrottled'));
    await expect(new WorkerFixture(backend).push('a', { queue })).rejects.toMatchObject(
      naming(/KmsDataKeyReusePeriodSeconds/),
    );
    expect(gateway.callsOf('SendMessageBatch').length).toBeGreaterThan(1);
  });

  it('a worker logs the cause, and runs the job once the key is back', async () => {
    const { backend, gateway, queue } = await openSqs(emulator, { waitTimeSeconds: 1 });
    const fixture = new WorkerFixture(backend);
    await fixture.push('a', { queue });
    const enable = gateway.every(['ReceiveMessage'], refuses(400, 'KmsDisabled'));
    const worker = fixture.worker({ queues: [queue] });
    onTestFinished(() => worker.forceStop());
    void worker.run();
    await eventually('the log', () => fixture.logged('worker.connection-lost').length > 0);
    expect(fixture.logged('worker.connection-lost')[0].error).toMatch(CAUSES[0][2]);
    enable();
    await eventually('the job', () => fixture.begun.length === 1);
  });

  it('doctor names the key that it cannot test', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    const body = { Attributes: { KmsMasterKeyId: 'alias/shop' } };
    gateway.every(['GetQueueAttributes'], async () => ({ status: 200, body }));
    expect(await backend.diagnose([queue])).toContainEqual(
      expect.objectContaining({ level: 'ok', message: expect.stringContaining('alias/shop') }),
    );
  });

  it('doctor reports an error about the key as a problem', async () => {
    const { backend, gateway, queue } = await openSqs(emulator);
    gateway.every(['GetQueueAttributes'], refuses(400, 'KmsDisabled'));
    expect(await backend.diagnose([queue])).toContainEqual(
      expect.objectContaining({ level: 'problem', message: expect.stringMatching(CAUSES[0][2]) }),
    );
  });
});
