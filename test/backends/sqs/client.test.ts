import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { inspect } from 'node:util';
import { SQSClient } from '@aws-sdk/client-sqs';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { ConnectionFailed, QueueConfigurationException } from '../../../lib/contract/index.js';
import { sqs } from '../../../lib/sqs.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { blockEventLoop } from '../../support/time.js';
import { optionsOf } from '../../support/conformance/sqs-harness.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { isTested } from '../../support/servers.js';
import { lost, refuses } from '../../support/sqs/faults.js';
import { SqsGateway } from '../../support/sqs/gateway.js';
import { newJob, newQueueName, openSqs, useEmulator } from '../../support/sqs/queue.js';

const SECRET = 'hunter2hunter2';

describe.runIf(isTested('sqs'))('the SQS client', () => {
  const emulator = useEmulator();
  // The SDK must not ask the instance metadata service for what a test leaves out.
  beforeEach(() => {
    vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true');
    return () => vi.unstubAllEnvs();
  });

  it('uses the environment if no options are given', async () => {
    const gateway = await SqsGateway.open(emulator);
    const queue = newQueueName();
    await emulator.createQueue(queue);
    vi.stubEnv('AWS_REGION', 'us-east-1');
    vi.stubEnv('AWS_ACCESS_KEY_ID', 'from-the-environment');
    vi.stubEnv('AWS_SECRET_ACCESS_KEY', SECRET);
    try {
      const backend = await sqs({ endpoint: gateway.endpoint, requestTimeoutMs: 40_000 })(
        testBackendContext(),
      );
      await backend.connect();
      expect((await backend.store([newJob({ queue })]))[0]?.status).toBe('applied');
      await backend.close();
    } finally {
      vi.unstubAllEnvs();
      await gateway.close();
    }
  });

  it('needs a region, and says where it looks for one', async () => {
    vi.stubEnv('AWS_REGION', undefined);
    vi.stubEnv('AWS_CONFIG_FILE', '/nowhere');
    vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', '/nowhere');
    try {
      const backend = await sqs({
        endpoint: `http://127.0.0.1:${emulator.port}`,
        credentials: { accessKeyId: 'a', secretAccessKey: SECRET },
      })(testBackendContext());
      await expect(backend.connect()).rejects.toThrow(QueueConfigurationException);
      await expect(backend.connect()).rejects.toThrow(/region/);
      await backend.close();
    } finally {
      vi.unstubAllEnvs();
    }
  });

  it('reports missing credentials as a failed connection, and sends nothing', async () => {
    const credentials = (): Promise<never> => Promise.reject(new Error(`no role for ${SECRET}`));
    const { backend, queue, gateway } = await openSqs(emulator, { credentials });
    await expect(backend.connect()).rejects.toThrow(ConnectionFailed);
    await expect(backend.reserve([queue], 1)).rejects.toThrow(/credentials/);
    expect((await backend.store([newJob({ queue })]))[0]).toMatchObject({ status: 'refused' });
    expect(gateway.calls).toEqual([]);
  });

  it('reports a TypeError of a credential provider, as from fetch(), as a failed connection', async () => {
    const credentials = (): Promise<never> => Promise.reject(new TypeError('fetch failed'));
    const { backend, queue } = await openSqs(emulator, { credentials });
    await expect(backend.connect()).rejects.toThrow(ConnectionFailed);
    await expect(backend.reserve([queue], 1)).rejects.toThrow(ConnectionFailed);
  });

  it('sends nothing after close()', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    await backend.store([newJob({ queue })]);
    await backend.close();
    await backend.close();
    const calls = gateway.calls.length;
    await expect(backend.reserve([queue], 1)).rejects.toThrow(ConnectionFailed);
    expect(gateway.calls.length).toBe(calls);
  });

  it('close() lets requests in flight finish', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    await backend.count(queue);
    let closing: Promise<void> | undefined;
    gateway.next(['SendMessageBatch'], (_call, pass) => {
      closing = backend.close();
      return pass();
    });
    expect((await backend.store([newJob({ queue })]))[0]?.status).toBe('applied');
    await closing;
  });

  it('close() ends a long poll of a silent endpoint, sends no retry and leaves no socket', async () => {
    const timeouts = manualTimeouts();
    const { backend, queue, gateway } = await openSqs(emulator, { requestTimeoutMs: MANUAL_TIMEOUT_MS });
    await Promise.all([backend.count(queue), backend.count(queue)]);
    const polling = deferred();
    gateway.every(['ReceiveMessage'], () => new Promise(() => polling.resolve()));
    const wait = { timeoutMs: 5_000, limit: 1, signal: new AbortController().signal };
    const failure = backend.waitForWork([queue], wait).catch((error: unknown) => error);
    await polling.promise;
    await timeouts.expireDuring(backend.close());
    expect(await failure).toMatchObject({ code: 'QUEUE_OUTCOME_UNKNOWN' });
    expect(gateway.callsOf('ReceiveMessage').length).toBe(1);
    await waitFor('the sockets to close', async () => (await gateway.connections()) === 0);
  });

  it('a credential provider that hangs holds up neither a call nor close()', async () => {
    const timeouts = manualTimeouts();
    const credentials = (): Promise<never> => new Promise(() => undefined);
    const { backend, queue } = await openSqs(emulator, { credentials, requestTimeoutMs: MANUAL_TIMEOUT_MS });
    await expect(timeouts.expireDuring(backend.connect())).rejects.toThrow(ConnectionFailed);
    const storing = backend.store([newJob({ queue }), newJob({ queue })]);
    await timeouts.expireDuring(backend.close());
    expect(await storing).toMatchObject([{ status: 'refused' }, { status: 'refused' }]);
  });

  it('a blocked event loop is not a timeout', async () => {
    const { backend, queue, gateway } = await openSqs(emulator, { requestTimeoutMs: 20_000 });
    await backend.count(queue);
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    gateway.next(['SendMessageBatch'], (_call, pass) => {
      // Every timer fires a minute late and before any socket is read, as it does after a block.
      let nowMs = performance.now();
      const now = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 60_000));
      vi.advanceTimersByTime(20_000);
      now.mockRestore();
      return pass();
    });
    expect(await backend.store([newJob({ queue })])).toEqual([{ status: 'applied' }]);
  });

  it('a blocked event loop is not a connect timeout of the SDK', async () => {
    vi.stubEnv('AWS_DEFAULTS_MODE', 'in-region');
    const { backend, queue } = await openSqs(emulator);
    await backend.count(queue);
    // The second of two concurrent requests opens a socket. This mode would allow it 1.1 seconds to connect.
    const block = (): void => {
      unsubscribe('net.client.socket', block);
      setImmediate(() => blockEventLoop(1_200));
    };
    subscribe('net.client.socket', block);
    onTestFinished(() => void unsubscribe('net.client.socket', block));
    const outcomes = await backend.store(Array.from({ length: 11 }, () => newJob({ queue })));
    expect(outcomes.filter(({ status }) => status !== 'applied')).toEqual([]);
  });

  it('a client of the application is neither changed nor closed', async () => {
    const gateway = await SqsGateway.open(emulator);
    const client = new SQSClient({ ...optionsOf(gateway), maxAttempts: 5 });
    const seen: unknown[] = [];
    client.middlewareStack.add(
      (next, context) => (args) => {
        seen.push(context['commandName']);
        return next(args);
      },
      { step: 'initialize' },
    );
    const destroy = vi.spyOn(client, 'destroy');
    const { backend, queue } = await openSqs(emulator, { client });
    expect((await backend.store([newJob({ queue })]))[0]?.status).toBe('applied');
    expect(seen).toEqual(['GetQueueUrlCommand', 'SendMessageBatchCommand']);
    await backend.close();
    expect(destroy).not.toHaveBeenCalled();
    await gateway.close();
  });

  it('a client of the application sends nothing twice, whatever its retry settings are', async () => {
    const gateway = await SqsGateway.open(emulator);
    const client = new SQSClient({ ...optionsOf(gateway), maxAttempts: 5 });
    const { backend, queue } = await openSqs(emulator, { client });
    for (const rule of [lost('answer'), lost('request'), refuses(500, 'InternalFailure')]) {
      gateway.next(['SendMessageBatch'], rule);
      expect((await backend.store([newJob({ queue })]))[0]?.status).toBe('unknown');
    }
    expect(gateway.callsOf('SendMessageBatch').length).toBe(3);
    client.destroy();
    await gateway.close();
  });

  it('retries with the time of SQS after a clock skew error', async () => {
    const { backend, queue, gateway } = await openSqs(emulator);
    gateway.next(['SendMessageBatch'], refuses(400, 'InvalidSignatureException', 'Signature expired'));
    expect((await backend.store([newJob({ queue })]))[0]?.status).toBe('applied');
    expect(gateway.callsOf('SendMessageBatch').length).toBe(2);
  });

  it('no error shows a credential or what was sent', async () => {
    const credentials = { accessKeyId: 'AKIATEST', secretAccessKey: SECRET, sessionToken: SECRET };
    const { backend, queue, gateway } = await openSqs(emulator, { credentials });
    const job = newJob({ queue, args: { card: SECRET } });
    const errors: unknown[] = [];
    for (const rule of [
      lost('request'),
      lost('answer'),
      refuses(403, 'AccessDenied'),
      refuses(400, 'InvalidMessageContents'),
      refuses(500, 'InternalFailure'),
      async () => ({ status: 200, body: { Failed: 'no list' } }),
    ]) {
      gateway.next(['SendMessageBatch'], rule);
      const outcome = await backend.store([job]).then(
        ([answer]) => answer,
        (error: unknown) => ({ error }),
      );
      errors.push(outcome !== undefined && 'error' in outcome ? outcome.error : outcome);
    }
    for (const error of errors) {
      expect(error).toBeInstanceOf(Error);
      expect(inspect(error, { depth: 20, showHidden: true })).not.toContain(SECRET);
    }
  });
});
