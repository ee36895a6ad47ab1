import { type Channel, type ChannelModel, connect } from 'amqplib';
import { afterAll, beforeAll, onTestFinished } from 'vitest';
import type { RabbitMqBackend } from '../../../lib/backends/rabbitmq/rabbitmq.backend.js';
import type { Topology } from '../../../lib/backends/rabbitmq/topology.js';
import type { ReservedItem, Settlement, SettleOutcome } from '../../../lib/contract/index.js';
import { rabbitmq, type RabbitMqOptions } from '../../../lib/rabbitmq.js';
import { idOf } from '../backends/jobs.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';
import { waitFor } from '../eventually.js';
import { AmqpProxy } from './amqp-proxy.js';
import { newVhost, type TestVhost } from './servers.js';

/** Calls back when a test has ended. Tests that run at the same time each give their own. */
export type WhenFinished = (close: () => Promise<void>) => void;

/** Only a hang takes this long. The defaults of five seconds can pass on a busy machine. */
export const LONG_TIMEOUTS = { connectTimeoutMs: 40_000, confirmTimeoutMs: 40_000 } as const;

/** Returns a virtual host that exists while the tests of the enclosing `describe` run. */
export function useVhost(): TestVhost {
  const vhost: Partial<TestVhost> = {};
  beforeAll(async () => void Object.assign(vhost, await newVhost()));
  afterAll(() => vhost.remove?.());
  return vhost as TestVhost;
}

/** Opens a separate backend, which is closed when the test ends. */
export async function openRabbitMq(
  url: URL | string | readonly string[],
  options: RabbitMqOptions = {},
  whenFinished: WhenFinished = onTestFinished,
  warn?: (message: string) => void,
): Promise<RabbitMqBackend> {
  const backend = (await rabbitmq({ url: url instanceof URL ? url.href : url, ...LONG_TIMEOUTS, ...options })(
    testBackendContext('default', warn),
  )) as RabbitMqBackend;
  whenFinished(() => backend.close());
  return backend;
}

/** Opens a proxy to a server, which is closed when the test ends. */
export async function openWire(server: URL, whenFinished: WhenFinished = onTestFinished): Promise<AmqpProxy> {
  const wire = await AmqpProxy.open(server);
  whenFinished(() => wire.close());
  return wire;
}

/** A plain amqplib connection, for inspecting the broker directly. */
export async function plainConnection(url: URL): Promise<ChannelModel> {
  const connection = await connect(url.href);
  connection.on('error', () => undefined);
  onTestFinished(() => connection.close().catch(() => undefined));
  return connection;
}

/** A channel of such a connection. */
export async function plainChannel(url: URL): Promise<Channel> {
  return (await plainConnection(url)).createChannel();
}

/**
 * Counts a queue's consumers, or returns 0 if it does not exist. It uses a new channel, because a missing queue closes
 * it.
 */
export async function consumersOf(connection: ChannelModel, queue: string): Promise<number> {
  const channel = await connection.createChannel();
  channel.on('error', () => undefined);
  try {
    const { consumerCount } = await channel.checkQueue(queue);
    await channel.close();
    return consumerCount;
  } catch {
    return 0;
  }
}

/** Acks all ready jobs and returns the number of deliveries per id. */
export async function drain(backend: RabbitMqBackend, queue: string): Promise<Map<string, number>> {
  const times = new Map<string, number>();
  for (;;) {
    const items = await backend.reserve([queue], 100);
    if (items.length === 0) return times;
    for (const item of items) times.set(idOf(item), (times.get(idOf(item)) ?? 0) + 1);
    await backend.settle(items.map(({ receipt }) => ({ operation: 'ack', receipt, followUps: [] })));
  }
}

/** Acks jobs until `count` have arrived and no more are ready. Returns the number of deliveries per id. */
export async function drainAll(
  backend: RabbitMqBackend,
  queue: string,
  count: number,
): Promise<Map<string, number>> {
  const times = new Map<string, number>();
  let received = 0;
  const look = async (): Promise<boolean> => {
    for (const [id, more] of await drain(backend, queue)) {
      times.set(id, (times.get(id) ?? 0) + more);
      received += more;
    }
    return received >= count;
  };
  await waitFor(`${count} items of ${queue}`, look);
  await look();
  return times;
}

/** Settles one delivery. */
export async function settleOne(backend: RabbitMqBackend, settlement: Settlement): Promise<SettleOutcome> {
  const [outcome] = await backend.settle([settlement]);
  if (outcome === undefined) throw new Error('Expected an outcome of the settlement, but got none.');
  return outcome;
}

/** The next item, as soon as there is one. */
export function nextItem(backend: RabbitMqBackend, queue: string): Promise<ReservedItem> {
  return waitFor(`an item of ${queue}`, async () => (await backend.reserve([queue], 1))[0]);
}

/** Declares a topology with plain amqplib. */
export async function declare(channel: Channel, topology: Topology): Promise<void> {
  for (const step of topology) {
    if (step.kind === 'queue') {
      await channel.assertQueue(step.name, { durable: step.durable, arguments: step.arguments });
    } else if (step.kind === 'exchange') {
      await channel.assertExchange(step.name, step.type, { durable: step.durable });
    } else if (step.to.kind === 'queue') {
      await channel.bindQueue(step.to.name, step.exchange, step.pattern);
    } else {
      await channel.bindExchange(step.to.name, step.exchange, step.pattern);
    }
  }
}
