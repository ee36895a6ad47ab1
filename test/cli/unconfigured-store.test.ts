import { Test } from '@nestjs/testing';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  getQueueToken,
  Handle,
  Job,
  JobSteps,
  KinetisQueueModule,
  provideJobs,
  Queue,
  QueueAdmin,
  QueueConsumer,
  type QueuedJob,
} from '../../lib/index.js';
import { Monitoring } from '../../lib/features/monitoring/index.js';
import { drain } from '../../lib/testing.js';
import { BROKERS } from './support/brokers.js';
import { commandLine } from './support/command-line.js';
import { findingsOf } from './support/findings.js';
import { sqliteStore, type Store } from './support/sqlite-store.js';
import { STORES } from './support/stores.js';

const REJECTED = { code: 1, err: expect.stringContaining('QUEUE_STATE_STORE') };

@Job()
class Plain {
  handle(): void {}
}

@Job({ track: true })
class Tracked {
  handle(): void {}
}

@Job({ steps: true })
class Order {
  @Handle()
  async handle(steps: JobSteps): Promise<void> {
    await steps.waitFor('approve');
  }
}

/** An application that sets its state store in code, and a command line that knows only where the jobs are. */
async function start(
  { backend, env }: Store,
  { stateStore = true as true | 'state', name = 'default' } = {},
) {
  const other = await sqliteStore();
  const connections = {
    default: () => other.backend,
    state: () => other.backend,
    [name]: () => Object.assign(backend, { featureOptions: { stateStore } }),
  };
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections })],
    providers: name === 'default' ? provideJobs(Plain, Tracked, Order) : [],
  }).compile();
  app.useLogger(false);
  onTestFinished(() => app.close());
  const queue = app.get<Queue>(name === 'default' ? Queue : getQueueToken(name));
  const cli = (line: string, more = {}) => commandLine(line.split(' '), { env: { ...env, ...more } });
  async function fail(job: object): Promise<string> {
    const id = await queue.push(job);
    const consumer = new QueueConsumer(queue);
    await consumer.fail((await consumer.pop(5, ['default'])) as QueuedJob, new Error('broken'));
    return id;
  }
  return { app, env, queue, cli, fail };
}

test.each(STORES)('cancelling and clearing end the members of a batch on %s', async (_, open) => {
  const { queue, cli } = await start(await open());
  const batch = await queue.batch([new Tracked(), new Plain()]);
  expect(await cli(`job cancel --id=${batch.ids[0]}`)).toMatchObject({ code: 0 });
  expect(await queue.job(batch.ids[0]).status()).toMatchObject({ state: 'cancelled' });
  expect(await cli('clear --queue=default --force')).toMatchObject({ code: 0 });
  expect(await batch.status()).toMatchObject({ pending: 0 });
});

describe("a store on the connection's own server is found", { tags: ['no-server'] }, () => {
  test('by a parked job', async () => {
    const { app, env, queue, cli } = await start(await sqliteStore());
    const id = await queue.push(new Order());
    await drain(app);
    for (const line of [`job show --id=${id}`, 'job waiting']) expect((await cli(line)).out).toContain(id);
    expect(JSON.parse((await cli('stats --json')).out).queues).toMatchObject([{ parked: 1 }]);
    expect((await findingsOf(env)).about('state store')).toMatchObject([{ level: 'ok' }]);
  });

  test('by a schedule, unless it is turned off', async () => {
    const { queue, cli } = await start(await sqliteStore());
    await new QueueAdmin(queue).schedules.upsert('nightly', { cron: '0 3 * * *', job: new Plain() });
    expect((await cli('schedules list')).out).toContain('nightly');
    expect((await cli('schedules list', { QUEUE_STATE_STORE: 'false' })).code).toBe(64);
  });

  test('by monitoring', async () => {
    const { queue, cli } = await start(await sqliteStore());
    await queue.connection.feature(Monitoring).noteQueues(['mail']);
    expect(await cli('workers')).toMatchObject({ code: 0 });
  });

  test('by move, which warns that the destination lacks it', async () => {
    const { queue, cli } = await start(await sqliteStore());
    await queue.batch([new Plain()]);
    const env = { ...(await sqliteStore('next')).env, QUEUE_CONNECTIONS: 'default,next' };
    expect((await cli('move --from=default --to=next', env)).err).toContain('stateStore');
  });

  test('by the status of the selected job', async () => {
    const { queue, cli } = await start(await sqliteStore());
    const id = await queue.push(new Tracked());
    await cli(`job cancel --id=${id}`);
    expect(await queue.job(id).status()).toMatchObject({ state: 'cancelled' });
  });

  test('by the history of a queue', async () => {
    const { app, queue, cli, fail } = await start(await sqliteStore());
    const id = await fail(new Tracked());
    await cli('failed retry --all');
    expect(await queue.job(id).status()).toMatchObject({ state: 'waiting' });
    await drain(app);
    expect((await cli('job search --queue=default')).out).toContain(id);
  });
});

describe('if the store is not found', () => {
  test(
    'every change to a job with records is rejected, until the store is turned off',
    { tags: ['no-server'] },
    async () => {
      const { queue, cli, fail } = await start(await sqliteStore(), { stateStore: 'state' });
      const failed = await fail(new Tracked());
      await queue.pushMany(Array.from({ length: 60 }, () => new Plain()));
      const { ids } = await queue.batch([new Plain()]);
      await queue.push(new Tracked(), { uniqueKey: 'key', group: 'acme' });
      for (const line of [
        `job cancel --id=${ids[0]}`,
        'job cancel --key=key',
        `job reschedule --id=${ids[0]} --delay=60`,
        'job reschedule --key=key --delay=60',
        'clear --queue=default --force',
        'clear --queue=default --force --state=ready',
        'clear --queue=default --force --group=acme',
        `failed retry --id=${failed}`,
        'failed retry --all',
        'failed retry --error=broken',
        `failed forget --id=${failed}`,
        'failed forget --error=broken --force',
        'failed flush --force',
      ])
        expect({ line, ...(await cli(line)) }).toMatchObject({ line, ...REJECTED });
      expect(await queue.counts('default')).toMatchObject({ ready: 62, failed: 1 });
      await cli('clear --queue=default --force', { QUEUE_STATE_STORE: 'false' });
      expect(await queue.size('default')).toBe(0);
    },
  );

  test('changes that select no such job still work', { tags: ['no-server'] }, async () => {
    const { queue, cli, fail } = await start(await sqliteStore(), { stateStore: 'state' });
    await fail(new Tracked());
    const failed = await fail(new Plain());
    await queue.push(new Tracked(), { delaySeconds: 60 });
    for (const line of [
      `failed retry --id=${failed}`,
      `job cancel --id=${failed}`,
      'clear --queue=default --force --state=ready',
      'clear --queue=default --force --group=acme',
      'clear --queue=default --force --older-than=1h',
      'failed flush --force --older-than=1h',
    ])
      expect({ line, ...(await cli(line)) }).toMatchObject({ line, code: 0 });
  });

  test('a missing job comes with the variable to set', { tags: ['no-server'] }, async () => {
    const { app, queue, cli } = await start(await sqliteStore(), { stateStore: 'state' });
    const id = await queue.push(new Order());
    await drain(app);
    for (const line of [`job show --id=${id}`, `job cancel --id=${id}`, 'job show --key=key'])
      expect(await cli(line)).toMatchObject(REJECTED);
  });

  test('the dashboard rejects the change too', { tags: ['no-server'] }, async () => {
    const { env, queue } = await start(await sqliteStore(), { stateStore: 'state' });
    const id = await queue.push(new Tracked());
    const stop = new AbortController();
    const printed = await new Promise<string>((onWrite) => {
      const ended = commandLine(['dashboard', '--port=0', '--json'], { env, stop: stop.signal, onWrite });
      onTestFinished(async () => {
        stop.abort();
        await ended;
      });
    });
    const { url, password } = JSON.parse(printed);
    const response = await fetch(url, {
      method: 'POST',
      headers: { authorization: `Basic ${btoa(`:${password}`)}`, origin: new URL(url).origin },
      body: new URLSearchParams({ do: 'cancel-job', id, queue: 'default' }),
    });
    expect(await response.text()).toContain('QUEUE_STATE_STORE');
    expect(await queue.size('default')).toBe(1);
  });

  test('the records of a connection with another name are left alone', { tags: ['no-server'] }, async () => {
    const { queue, cli } = await start(await sqliteStore(), { name: 'billing' });
    const { ids } = await queue.batch([new Tracked()]);
    expect(await cli(`job cancel --id=${ids[0]}`)).toMatchObject(REJECTED);
  });

  test.for(BROKERS.filter(([name]) => name === 'rabbitmq'))(
    '%s keeps its tracked failed jobs',
    async ([, open]) => {
      const { cli, fail } = await start(await open(), { stateStore: 'state' });
      const id = await fail(new Tracked());
      for (const line of [`failed forget --id=${id}`, 'failed flush --force'])
        expect(await cli(`${line} --queue=default`)).toMatchObject(REJECTED);
      expect(await cli('clear --queue=default')).toMatchObject(REJECTED);
    },
  );
});
