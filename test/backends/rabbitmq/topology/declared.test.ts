// @module-tag release
// @module-tag versions
// The tests wait for real delays.
import { connect, type ChannelModel, type ConfirmChannel } from 'amqplib';
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { deadHeaders, readDeath } from '../../../../lib/backends/rabbitmq/dead-letter-message.js';
import { deadQueue, workQueueName, workTopology } from '../../../../lib/backends/rabbitmq/topology.js';
import { ladderQueues, routeOf } from '../../../../lib/backends/rabbitmq/delays.js';
import {
  levelOf,
  newHeaders,
  publishProperties,
  readHeader,
  returnedHeaders,
} from '../../../../lib/backends/rabbitmq/message.js';
import {
  type TopologyOptions,
  rabbitMqSettings,
  type RabbitMqSettings,
} from '../../../../lib/backends/rabbitmq/rabbitmq.options.js';
import { DEFERRED_RANK, newHeader } from '../../../../lib/contract/index.js';
import { waitFor } from '../../../support/eventually.js';
import { declare } from '../../../support/rabbitmq/queue.js';
import { newVhost, type TestVhost } from '../../../support/rabbitmq/servers.js';
import { isTested } from '../../../support/servers.js';

const id = '0123456789abcdef0123456789abcdef';

/** One queue on the broker, declared with the given options. */
class Fixture {
  readonly settings: RabbitMqSettings;
  readonly name: string;

  private constructor(
    readonly channel: ConfirmChannel,
    readonly queue: string,
    options: TopologyOptions,
  ) {
    this.settings = rabbitMqSettings({ queuePrefix: 'test-', ...options });
    this.name = workQueueName(this.settings.queuePrefix, queue);
  }

  static async open(connection: ChannelModel, options: TopologyOptions): Promise<Fixture> {
    const channel = await connection.createConfirmChannel();
    onTestFinished(() => channel.close());
    const fixture = new Fixture(channel, randomUUID().slice(0, 8), options);
    await declare(channel, workTopology(fixture.settings, fixture.queue));
    return fixture;
  }

  async push(text: string, delaySeconds = 0, priority = 0, rank: number = priority): Promise<void> {
    const { exchange, routingKey, topology } = routeOf(this.settings, this.queue, delaySeconds);
    await declare(this.channel, topology);
    const header = newHeader({ leaseSeconds: null, priority, uniqueKey: null });
    const { mandatory, ...properties } = publishProperties(
      randomUUID(),
      { headers: { id, ...newHeaders(header) }, contentType: 'application/json' },
      levelOf({ rank, priority }, this.settings.maxPriority),
    );
    this.channel.publish(exchange, routingKey, Buffer.from(text), { mandatory, ...properties });
    await this.channel.waitForConfirms();
  }

  async take(from: string = this.name): Promise<{ text: string; headers: unknown }> {
    const message = await waitFor(`a message on ${from}`, () => this.channel.get(from, { noAck: true }));
    return { text: message.content.toString(), headers: message.properties.headers };
  }
}

describe.runIf(isTested('rabbitmq'))('on a broker', () => {
  let vhost: TestVhost;
  let connection: ChannelModel;
  beforeAll(async () => {
    vhost = await newVhost();
    connection = await connect(vhost.url.href);
  });
  afterAll(async () => {
    await connection?.close();
    await vhost?.remove();
  });

  const kinds: readonly TopologyOptions[] = [
    {},
    { maxPriority: 0 },
    { maxPriority: 255, messageTtl: 4_294_967_295 },
    { delays: 'hold', holdGranularityMs: 2_147_483_647 },
    { queueType: 'quorum', messageTtl: 60_000 },
    { queueType: 'quorum', delays: 'hold' },
  ];

  it.each(kinds)('the topology of %j can be declared twice', async (options) => {
    const fixture = await Fixture.open(connection, options);
    const { settings, queue } = fixture;
    const longest = settings.delays === 'ladder' ? 7 : 2_147_483;
    const all = [
      ...workTopology(settings, queue),
      deadQueue(settings, queue),
      ...routeOf(settings, queue, longest).topology,
    ];
    await declare(fixture.channel, all);
    await declare(fixture.channel, all);
  });

  it('the whole ladder is accepted', async () => {
    const fixture = await Fixture.open(connection, {});
    await declare(fixture.channel, routeOf(fixture.settings, fixture.queue, 4_194_303).topology);
    for (const name of ladderQueues(fixture.name)) await fixture.channel.checkQueue(name);
  });

  async function expectShortDelayFirst(options: TopologyOptions): Promise<void> {
    const fixture = await Fixture.open(connection, options);
    await fixture.push('long', 64);
    const start = Date.now();
    // On the ladder it passes two tiers.
    await fixture.push('short', 3);
    const { text, headers } = await fixture.take();
    expect(text).toBe('short');
    expect(Date.now() - start).toBeGreaterThanOrEqual(3_000);
    expect(readHeader(headers, fixture.settings.queueType)).toMatchObject({ attempts: 0, serial: 0 });
  }

  async function expectDeferredFirst(options: TopologyOptions): Promise<void> {
    const fixture = await Fixture.open(connection, options);
    await fixture.push('high', 0, 100);
    await fixture.push('deferred', 1, -100, DEFERRED_RANK);
    await waitFor('both jobs to be ready', async () => {
      const { messageCount } = await fixture.channel.checkQueue(fixture.name);
      return messageCount === 2;
    });
    expect((await fixture.take()).text).toBe('deferred');
  }

  it.each(['classic', 'quorum'] as const)(
    'ladder, %s: a short delay is not held up by a long one, and does not end early',
    (queueType) => expectShortDelayFirst({ queueType }),
  );

  it('ladder: a deferred job keeps its level while it waits', () => expectDeferredFirst({}));

  it('a job that is delayed a second time arrives a second time', async () => {
    const fixture = await Fixture.open(connection, {});
    await fixture.push('again', 1);
    const { headers } = await fixture.take();
    expect(headers).toHaveProperty('x-death');
    const { exchange, routingKey } = routeOf(fixture.settings, fixture.queue, 1);
    const returned = returnedHeaders(headers, 'classic', { attempts: 1 });
    fixture.channel.publish(exchange, routingKey, Buffer.from('again'), { headers: returned });
    await fixture.channel.waitForConfirms();
    const second = await fixture.take();
    expect(readHeader(second.headers, 'classic')).toMatchObject({ attempts: 1, serial: 1 });
  });

  // The queue must be back before the real delays end.
  it(
    'a queue that was deleted and declared again still gets its delayed jobs',
    { tags: ['release'] },
    async () => {
      const fixture = await Fixture.open(connection, {});
      await fixture.push('by the binding', 2);
      await fixture.push('by the default exchange', 3);
      await fixture.channel.deleteQueue(fixture.name);
      await declare(fixture.channel, workTopology(fixture.settings, fixture.queue));
      expect((await fixture.take()).text).toBe('by the binding');
      expect((await fixture.take()).text).toBe('by the default exchange');
    },
  );

  it.each(['classic', 'quorum'] as const)(
    'a job on a %s queue is dead-lettered after messageTtl',
    async (queueType) => {
      const fixture = await Fixture.open(connection, { queueType, messageTtl: 50 });
      await fixture.push('late');
      const { text, headers } = await fixture.take(deadQueue(fixture.settings, fixture.queue).name);
      expect(text).toBe('late');
      expect(readDeath(headers, fixture.name)).toMatchObject({ id, failure: { error: 'MessageExpired' } });
    },
  );

  it('the largest headers of a dead letter are accepted', async () => {
    const fixture = await Fixture.open(connection, {});
    const dead = deadQueue(fixture.settings, fixture.queue);
    await declare(fixture.channel, [dead]);
    const long = 'é'.repeat(100_000);
    const failure = { cause: 'fatal', error: long, message: long, stack: long } as const;
    const death = { queue: fixture.queue, id, failure, failedAt: new Date() };
    const headers = deadHeaders({ carried: 'x'.repeat(16_000) }, 'classic', death);
    fixture.channel.publish('', dead.name, Buffer.from('dead'), { headers });
    await fixture.channel.waitForConfirms();
    const read = readDeath((await fixture.take(dead.name)).headers, fixture.name);
    expect(read).toMatchObject({ id, failure: { cause: 'fatal' }, failedAt: death.failedAt });
  });
});
