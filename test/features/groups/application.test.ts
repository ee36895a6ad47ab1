// @module-tag no-server
import { Injectable, Logger, type Provider } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../../lib/event-emitter.js';
import {
  type BackendFactory,
  type GroupName,
  Handle,
  InvalidQueueArgumentException,
  Job,
  JobDeclarationException,
  JobDelivery,
  KinetisQueueModule,
  memory,
  provideJobs,
  provideSchedules,
  QueueConfigurationException,
  type QueueLimits,
  sync,
} from '../../../lib/index.js';
import { Queue, QueueAdmin } from '../../../lib/api/index.js';
import { advanceTime, drain, recordQueues, runJob } from '../../../lib/testing.js';
import { mentions } from '../../support/mentions.js';

const groups: (string | null)[] = [];

@Job({ queue: 'contacts', group: (job: SyncContact) => job.tenant })
class SyncContact {
  constructor(
    readonly tenant: string | number | null | undefined,
    readonly pauseSeconds = 0,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<void> {
    groups.push(delivery.group);
    if (this.pauseSeconds > 0) await delivery.pauseGroup({ seconds: this.pauseSeconds });
  }
}

/** Without a backend, the queues are recorded. */
async function boot(use: BackendFactory | Record<string, QueueLimits> = {}, providers: Provider[] = []) {
  groups.length = 0;
  const backend = typeof use === 'function' ? use : memory();
  const builder = Test.createTestingModule({
    imports: [
      EventEmitterModule.forRoot(),
      KinetisQueueModule.forRoot({ connections: { default: backend } }),
      KinetisQueueListenersModule,
    ],
    providers: [...provideJobs(SyncContact), ...providers],
  });
  const recorded = typeof use === 'function' ? null : recordQueues(builder, { limits: use });
  const app = await builder.compile();
  onTestFinished(() => app.close());
  await app.init();
  return { app, queue: app.get(Queue), recorded };
}

function withoutGroups(limits: Record<string, QueueLimits> = {}): BackendFactory {
  return async (context) => {
    const backend = await memory({ limits })(context);
    return Object.assign(backend, { capabilities: { ...backend.capabilities, groups: false } });
  };
}

test('the group comes from the push, or else from the job', async () => {
  const { app, queue, recorded } = await boot();
  const cases: [SyncContact, GroupName | undefined, string | null][] = [
    [new SyncContact('acme'), undefined, 'acme'],
    [new SyncContact(0), undefined, '0'],
    [new SyncContact(null), undefined, null],
    [new SyncContact(undefined), undefined, null],
    [new SyncContact('acme'), 12n, '12'],
    [new SyncContact('acme'), null, null],
  ];
  for (const [job, group, expected] of cases) {
    await queue.push(job, group === undefined ? {} : { group });
    await drain(app);
    expect(groups.splice(0)).toEqual([expected]);
  }
  recorded?.pushed(SyncContact, { group: 12 });
  recorded?.notPushed(SyncContact, { group: 'globex' });
});

test('an entry of pushMany() or chain() overrides the default group', async () => {
  const { app, queue } = await boot();
  const entries = [new SyncContact('own'), { job: new SyncContact('own'), group: 'entry' }];
  await queue.pushMany(entries, { group: 'all' });
  await queue.chain(entries);
  await drain(app);
  expect(groups.toSorted()).toEqual(['all', 'entry', 'entry', 'own']);
});

test('scheduled, debounced and batched jobs keep their groups', async () => {
  const job = () => new SyncContact('own');
  const schedules = provideSchedules(
    { name: 'a', everySeconds: 60, job },
    { name: 'b', everySeconds: 60, job, group: 'given' },
  );
  const { app, queue, recorded } = await boot({}, schedules);
  await queue.push(new SyncContact('debounced'), { debounce: { key: 'key', seconds: 5 } });
  await queue.batch([new SyncContact('member')], { onSuccess: new SyncContact('callback') });
  await advanceTime(app, 60);
  const { largestGroups } = await new QueueAdmin(app.get(Queue)).limits('contacts');
  expect(largestGroups.map(({ group }) => group).toSorted()).toEqual(['debounced', 'given', 'member', 'own']);
  await drain(app, { delayed: true });
  recorded?.pushed(SyncContact, { group: 'callback' });
});

test('the group function of a queued listener gets the emitted values', async () => {
  @Injectable()
  class Orders {
    @OnQueuedEvent('order.placed', { id: 'ship', group: (_: string, tenant: string) => tenant })
    ship(_order: string, _tenant: string): void {}
  }
  const { app, recorded } = await boot({}, [Orders]);
  await app.get(EventEmitter2).emitAsync('order.placed', 'o-1', 'acme');
  expect(() => recorded?.pushed('ship', { group: 'acme' })).not.toThrow();
});

test.each(['', 'x'.repeat(129), 'line\nbreak', '\uD800', NaN, {}, true])(
  'the group %j is rejected, and nothing is stored',
  async (group) => {
    const { queue } = await boot();
    await expect(queue.push(new SyncContact('a'), { group: group as string })).rejects.toThrow(
      InvalidQueueArgumentException,
    );
    await expect(queue.pushMany([new SyncContact('a'), new SyncContact(group as string)])).rejects.toThrow(
      InvalidQueueArgumentException,
    );
    expect(await queue.size('contacts')).toBe(0);
  },
);

test('@Job() rejects a group that is not a function', () => {
  class Named {
    handle(): void {}
  }
  expect(() => Job({ group: 'tenantId' as never })(Named as never)).toThrow(JobDeclarationException);
});

test('a backend without groups rejects them at the push and at boot, and sync() ignores them', async () => {
  const { queue } = await boot(withoutGroups());
  await expect(queue.push(new SyncContact('a'))).rejects.toThrow(InvalidQueueArgumentException);
  await expect(queue.chain([new SyncContact(null), new SyncContact('a')])).rejects.toThrow(
    InvalidQueueArgumentException,
  );
  expect(await queue.size('contacts')).toBe(0);
  await expect(boot(withoutGroups({ contacts: { perGroup: {} } }))).rejects.toThrow(
    QueueConfigurationException,
  );
  await (await boot(sync())).queue.push(new SyncContact('a', 5));
  expect(groups).toEqual(['a']);
});

test.each([
  ['a Map', new Map([['mail', { concurrency: 1 }]])],
  ['an array', [{ concurrency: 1 }]],
  ['a queue with an array', { mail: [] }],
  ['a number for a queue', { mail: 5 }],
  ['a Map for perGroup', { mail: { perGroup: new Map() } }],
  ['an invalid queue name', { 'no spaces': {} }],
  ['a misspelled limit', { mail: { concurency: 1 } }],
  ['a concurrency of 0', { constructor: { concurrency: 0 } }],
  ['a rate without a period', { mail: { rate: { max: 1 } } }],
  ['order without a concurrency of 1', { mail: { perGroup: { ordered: true } } }],
])('limits with %s are rejected', (_, limits) => {
  expect(() => memory({ limits: limits as never })).toThrow(QueueConfigurationException);
});

test.each(['constructor', '__proto__'])('a queue named %s has its own limits and no others', async (name) => {
  const { app } = await boot(memory({ limits: { [name]: { concurrency: 2 } } }));
  expect((await new QueueAdmin(app.get(Queue)).limits(name)).limits).toEqual({ concurrency: 2 });
  expect((await new QueueAdmin(app.get(Queue)).limits('toString')).limits).toBeNull();
});

test('a limit for a misspelled queue is reported at boot', async () => {
  const warn = vi.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  await boot({ contcts: {}, elsewhere: {} });
  expect(warn.mock.calls).toEqual([[expect.stringMatching(mentions('contcts', 'contacts'))]]);
});

test('drain() leaves the jobs that a rate holds back, until time passes', async () => {
  const { app, queue } = await boot({ contacts: { rate: { max: 1, perSeconds: 7 } } });
  await queue.pushMany([1, 2, 3, 4].map((tenant) => new SyncContact(tenant)));
  await queue.push(new SyncContact('other'), { queue: 'default' });
  await drain(app);
  expect(groups.splice(0)).toEqual(['1', 'other']);
  await advanceTime(app, 7);
  expect(await drain(app)).toHaveLength(1);
  expect(await drain(app, { delayed: true })).toHaveLength(2);
});

test('drain({ delayed: true }) passes a pause and a delay in the order of their ends', async () => {
  const { app, queue } = await boot();
  await queue.pushMany([new SyncContact('a', 60), new SyncContact('a')]);
  await queue.push(new SyncContact('early'), { delaySeconds: 30 });
  await queue.push(new SyncContact('late'), { delaySeconds: 90 });
  await drain(app, { delayed: true });
  expect(groups).toEqual(['a', 'early', 'a', 'late']);
});

test('runJob() runs a grouped job that pauses its group', async () => {
  const { app } = await boot();
  expect(await runJob(app, new SyncContact('a', 60), { group: 'given' })).toMatchObject({ outcome: 'acked' });
  expect(groups).toEqual(['given']);
});
