import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Command, type Redis } from 'ioredis';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  ConnectionFailed,
  OutcomeUnknown,
  QueueUnavailableException,
  type StoreOutcome,
} from '../../../lib/contract/index.js';
import { redisSettings } from '../../../lib/backends/redis/redis.options.js';
import { RedisConnection } from '../../../lib/backends/redis/connection.js';
import { redis } from '../../../lib/redis.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { waitFor } from '../../support/eventually.js';
import { MANUAL_TIMEOUT_MS, manualTimeouts } from '../../support/manual-timeouts.js';
import { freePorts } from '../../support/network/free-port.mjs';
import {
  clientOf,
  idOf,
  newJob,
  newPrefix,
  openRedis,
  privateRedis,
  privateCluster,
} from '../../support/redis/queue.js';
import { keysOf, redisTestUrl } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

function errorOf(outcome: StoreOutcome | undefined): Error | null {
  return outcome !== undefined && 'error' in outcome ? outcome.error : null;
}

/** A proxy to the test server, and its URL. */
async function wireToServer(): Promise<{ readonly wire: TcpProxy; readonly url: string }> {
  const url = redisTestUrl();
  const wire = await TcpProxy.open({ host: url.hostname, port: Number(url.port) || 6379 });
  onTestFinished(() => wire.close());
  url.host = `127.0.0.1:${wire.port}`;
  return { wire, url: url.href };
}

describe.runIf(isTested('redis'))('a push', () => {
  it('to a closed port is refused without being sent', async () => {
    const [port] = await freePorts(1);
    const backend = await openRedis({ url: `redis://:hunter2@127.0.0.1:${port}` });
    const [outcome] = await backend.store([newJob()]);
    expect(outcome?.status).toBe('refused');
    const error = errorOf(outcome);
    expect(error).toBeInstanceOf(ConnectionFailed);
    expect(error?.message).toMatch(/ECONNREFUSED/);
    expect(error?.message).not.toContain('hunter2');
  });

  it('to a silent server times out, and is never sent later', async () => {
    const { prefix, client } = newPrefix();
    const { wire, url } = await wireToServer();
    const timeouts = manualTimeouts();
    wire.stall();
    const backend = await openRedis({ url, prefix, commandTimeoutMs: MANUAL_TIMEOUT_MS });
    const [outcome] = await timeouts.expireDuring(backend.store([newJob()]));
    expect(errorOf(outcome)).toBeInstanceOf(ConnectionFailed);
    wire.resume();
    await waitFor(
      'the wire',
      async () => (await backend.store([newJob({ queue: 'other' })]))[0]?.status === 'applied',
    );
    expect(await keysOf(client, `${prefix}:{mail}`)).toEqual([]);
  });

  it('that got no response has an unknown outcome, and is not sent again', async () => {
    const { prefix } = newPrefix();
    const { wire, url } = await wireToServer();
    const timeouts = manualTimeouts();
    const backend = await openRedis({ url, prefix, commandTimeoutMs: MANUAL_TIMEOUT_MS });
    await backend.store([newJob()]);
    wire.stall();
    const [outcome] = await timeouts.expireDuring(backend.store([newJob()]));
    expect(outcome?.status).toBe('unknown');
    expect(errorOf(outcome)).toBeInstanceOf(OutcomeUnknown);
    wire.resume();
    await waitFor('the wire', async () => (await backend.store([newJob()]))[0]?.status === 'applied');
    const ids = (await backend.reserve(['mail'], 10)).map(idOf);
    expect(new Set(ids).size, 'no job is there twice').toBe(ids.length);
  });

  it('after SCRIPT FLUSH is stored, and so are later ones', async () => {
    const server = await privateRedis();
    const client = clientOf(server);
    const backend = await openRedis({ url: server.url });
    for (let round = 0; round < 3; round += 1) {
      await client.script('FLUSH');
      const job = newJob();
      expect((await backend.store([job]))[0]?.status).toBe('applied');
      await client.script('FLUSH');
      const [item] = await backend.reserve(['mail'], 1);
      expect(item === undefined ? null : idOf(item)).toBe(job.id);
      await client.script('FLUSH');
      const ack = { operation: 'ack', receipt: item?.receipt, followUps: [] } as const;
      expect((await backend.settle([ack]))[0]?.status).toBe('applied');
    }
  });
});

describe.runIf(isTested('redis-cluster'))('on a cluster', () => {
  it('a push to a node that is gone is refused or unknown, and the other nodes keep working', async () => {
    const cluster = await privateCluster();
    const backend = await openRedis({
      cluster: { nodes: cluster.nodes },
      prefix: 'kinetis_test',
      commandTimeoutMs: 500,
    });
    const queues = Array.from({ length: 30 }, (_, index) => `q${index}`);
    await backend.store(queues.map((queue) => newJob({ queue })));
    await cluster.client.config('SET', 'cluster-require-full-coverage', 'no');
    for (const node of cluster.client.nodes('master')) {
      await node.config('SET', 'cluster-require-full-coverage', 'no');
    }
    await cluster.kill(2);
    const outcomes = await backend.store(queues.map((queue) => newJob({ queue })));
    const statuses = new Set(outcomes.map(({ status }) => status));
    expect(statuses).toContain('applied');
    expect(statuses.size).toBeGreaterThan(1);
    for (const outcome of outcomes) {
      if ('error' in outcome) expect((outcome.error as { code?: string }).code).toMatch(/^QUEUE_/);
    }
  });
});

describe.runIf(isTested('redis'))('a command that timed out', () => {
  it('before it was sent is not sent when the server responds again', async () => {
    const { prefix, client } = newPrefix();
    const { wire: between, url } = await wireToServer();
    between.stall();
    const timeouts = manualTimeouts();
    const wire = new RedisConnection(redisSettings({ url, prefix, commandTimeoutMs: MANUAL_TIMEOUT_MS }));
    onTestFinished(() => wire.close());
    await expect(timeouts.expireDuring(wire.send('set', [`${prefix}:late`, 1]))).rejects.toMatchObject({
      sent: false,
    });
    between.resume();
    await waitFor('the wire', () => wire.send('set', [`${prefix}:next`, 1]).catch(() => false));
    expect(await client.exists(`${prefix}:late`)).toBe(0);
  });

  it('is replaced by a PING if ioredis still writes it, so that replies match their commands', async () => {
    const timeouts = manualTimeouts();
    const { wire, kept } = standIn('ready');
    await expect(timeouts.expireDuring(wire.send('set', ['late', 1]))).rejects.toMatchObject({ sent: false });
    expect(kept[0]?.toWritable({})).toBe('*1\r\n$4\r\nPING\r\n');
    const sent = wire.send('set', ['in time', 1]);
    await waitFor('the command', () => kept.length === 2);
    expect(kept[1]?.toWritable({})).toContain('in time');
    await expect(timeouts.expireDuring(sent)).rejects.toMatchObject({ sent: true });
    await wire.close();
  });

  it('is not kept in memory while the server is down', async () => {
    const timeouts = manualTimeouts();
    const { wire, client, kept } = standIn('connecting');
    await expect(timeouts.expireDuring(wire.send('set', ['late', 1]))).rejects.toMatchObject({ sent: false });
    const inTime = wire.send('set', ['in time', 1]);
    await nextTurn();
    client.emit('ready');
    await expect(timeouts.expireDuring(inTime)).rejects.toMatchObject({ sent: false });
    expect(kept.map(({ args }) => args[0])).toEqual(['in time']);
    await wire.close();
  });
});

describe('a client that behaves unlike the tested ioredis', { tags: ['no-server'] }, () => {
  it('is rejected at startup if it cannot tell when a command is written', async () => {
    const descriptor = Object.getOwnPropertyDescriptor(Command.prototype, 'toWritable') ?? {};
    Reflect.deleteProperty(Command.prototype, 'toWritable');
    onTestFinished(() => void Object.defineProperty(Command.prototype, 'toWritable', descriptor));
    await expect(redis()(testBackendContext())).rejects.toBeInstanceOf(QueueUnavailableException);
  });

  it('is rejected before the first push if it writes commands in another way', async () => {
    const { client, given } = standIn('ready');
    const names: string[] = [];
    const sendCommand = (command: Command): void => {
      names.push(command.name);
      command.resolve(1);
    };
    Object.assign(client, { sendCommand });
    const backend = await openRedis({ client: given });
    await expect(backend.store([newJob()])).rejects.toBeInstanceOf(QueueUnavailableException);
    expect(names).not.toContain('evalsha');
  });
});

/** A connection whose client only records its commands. */
function standIn(status: string): {
  readonly wire: RedisConnection;
  readonly client: EventEmitter;
  readonly kept: Command[];
  readonly given: Redis;
} {
  const kept: Command[] = [];
  const client = Object.assign(new EventEmitter(), {
    status,
    sendCommand: (command: Command) => void kept.push(command),
    disconnect: () => undefined,
  });
  const given = { duplicate: () => client } as unknown as Redis;
  const wire = new RedisConnection(redisSettings({ client: given, commandTimeoutMs: MANUAL_TIMEOUT_MS }));
  return { wire, client, kept, given };
}
