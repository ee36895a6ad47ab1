// @module-tag no-server
// @module-tag property
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { QueueConfigurationException } from '../../../../lib/contract/index.js';
import { deadQueue, workTopology } from '../../../../lib/backends/rabbitmq/topology.js';
import { rabbitMqCapabilities } from '../../../../lib/backends/rabbitmq/rabbitmq.backend.js';
import {
  type TopologyOptions,
  rabbitMqSettings,
} from '../../../../lib/backends/rabbitmq/rabbitmq.options.js';

it('the defaults are classic queues, ten priority levels, the ladder and no TTL', () => {
  expect(rabbitMqSettings({})).toMatchObject({
    queuePrefix: '',
    queueType: 'classic',
    delays: 'ladder',
    maxPriority: 10,
    messageTtl: null,
    holdGranularityMs: 1_000,
  });
});

it.each<[option: string, value: unknown, others?: TopologyOptions]>([
  ['queuePrefix', 'shop.'],
  ['queuePrefix', 'a'.repeat(81)],
  ['queuePrefix', 7],
  ['queueType', 'stream'],
  ['delays', 'plugin'],
  ['maxPriority', 1],
  ['maxPriority', 2],
  ['maxPriority', 256],
  ['maxPriority', 4.5],
  ['maxPriority', -1],
  ['maxPriority', '10'],
  ['maxPriority', 10, { queueType: 'quorum' }],
  ['messageTtl', 0],
  ['messageTtl', 4_294_967_296],
  ['messageTtl', 1.5],
  ['messageTtl', Number.NaN],
  ['messageTtl', '60000'],
  ['holdGranularityMs', 99],
  ['holdGranularityMs', 2_147_483_648],
])('%s: %j is rejected, and the error names the option', (option, value, others = {}) => {
  const call = (): unknown => rabbitMqSettings({ ...others, [option]: value });
  expect(call).toThrow(QueueConfigurationException);
  expect(call).toThrow(option);
});

it('messageTtl stays within the limit of RabbitMQ, and the dead-letter queue is declared first', async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.integer(), fc.integer({ min: -2, max: 2 ** 33 })), (messageTtl) => {
      if (messageTtl < 1 || messageTtl > 4_294_967_295) {
        expect(() => rabbitMqSettings({ messageTtl })).toThrow(QueueConfigurationException);
        return;
      }
      const [dead, work] = workTopology(rabbitMqSettings({ messageTtl }), 'q');
      expect(dead).toMatchObject({ kind: 'queue', name: 'q.dead' });
      expect(work).toMatchObject({
        name: 'q',
        arguments: {
          'x-message-ttl': messageTtl,
          'x-dead-letter-exchange': '',
          'x-dead-letter-routing-key': 'q.dead',
        },
      });
    }),
  );
});

describe('the work queue', () => {
  it.each<[string, TopologyOptions, object]>([
    ['classic', {}, { 'x-queue-type': 'classic', 'x-max-priority': 10 }],
    ['classic without priorities', { maxPriority: 0 }, { 'x-queue-type': 'classic' }],
    ['quorum', { queueType: 'quorum' }, { 'x-queue-type': 'quorum', 'x-delivery-limit': 2_147_483_647 }],
    [
      'quorum with a TTL keeps a job until the dead-letter queue has it',
      { queueType: 'quorum', messageTtl: 60_000 },
      {
        'x-queue-type': 'quorum',
        'x-delivery-limit': 2_147_483_647,
        'x-message-ttl': 60_000,
        'x-dead-letter-exchange': '',
        'x-dead-letter-routing-key': 'q.dead',
        'x-dead-letter-strategy': 'at-least-once',
        'x-overflow': 'reject-publish',
      },
    ],
  ])('%s', (_title, options, args) => {
    const work = workTopology(rabbitMqSettings(options), 'q').find(
      (step) => step.kind === 'queue' && step.name === 'q',
    );
    expect(work).toEqual({
      kind: 'queue',
      name: 'q',
      durable: true,
      arguments: { ...args, 'x-consumer-timeout': 604_800_000 },
    });
  });

  it('is declared with the binding from the ladder, which is deleted with the queue', () => {
    expect(workTopology(rabbitMqSettings({}), 'q').slice(1)).toEqual([
      { kind: 'exchange', name: 'q.delay.1s.in', type: 'topic', durable: true },
      { kind: 'binding', exchange: 'q.delay.1s.in', pattern: '0.#', to: { kind: 'queue', name: 'q' } },
    ]);
    expect(workTopology(rabbitMqSettings({ delays: 'hold' }), 'q')).toHaveLength(1);
  });

  it('has a classic dead-letter queue, whatever its own type is', () => {
    const settings = rabbitMqSettings({ queueType: 'quorum', queuePrefix: 'p_' });
    expect(deadQueue(settings, 'q')).toEqual({
      kind: 'queue',
      name: 'p_q.dead',
      durable: true,
      arguments: { 'x-queue-type': 'classic' },
    });
  });
});

it.each<[TopologyOptions, object]>([
  [{}, { priorityLevels: 'levels', maxPushDelaySeconds: 4_194_303, clear: true, countsCrashes: false }],
  [{ maxPriority: 0 }, { priorityLevels: 'none' }],
  [{ queueType: 'quorum' }, { priorityLevels: 'none', countsCrashes: true, delayGranularitySeconds: 1 }],
  [
    { delays: 'hold' },
    {
      maxPushDelaySeconds: 2_147_483,
      maxReleaseDelaySeconds: 2_147_483,
      delayGranularitySeconds: 1,
      clear: false,
    },
  ],
  [
    { delays: 'hold', holdGranularityMs: 60_000 },
    { maxPushDelaySeconds: 2_147_460, delayGranularitySeconds: 60 },
  ],
])('%j has the capabilities %j', (options, capabilities) => {
  expect(rabbitMqCapabilities(rabbitMqSettings(options))).toMatchObject(capabilities);
});
