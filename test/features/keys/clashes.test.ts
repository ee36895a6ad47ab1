// A job is never dropped or replaced because a job of an unrelated class has its key.
import { randomBytes } from 'node:crypto';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ConnectionFailed } from '../../../lib/contract/index.js';
import { connectQueue, defineJob, Job, memory } from '../../../lib/index.js';
import type { PushOptions } from '../../../lib/queue/index.js';
import { fireTimers } from '../../../lib/testing/running/timers.js';
import { deferred, eventually } from '../../support/eventually.js';
import { FeatureFixture, type Interceptor, memoryServers, wrap } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { job, openSite } from '../../support/site.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';
import { DATABASES, openInbox } from '../inbox/inbox-fixture.js';
import { COMMITTED, memoryOutbox, OutboxFixture } from '../outbox/outbox-fixture.js';
import { timedSite } from '../schedules/support.js';
import { describeOnDatabases, describeOnServers, Workflow } from './database.js';

const Ship = defineJob('Ship');
const KEY = { uniqueKey: 'secret-42' };
const REPLACE = { ...KEY, onDuplicate: 'replace' } as const;
const POLICIES = ['drop', 'join', 'replace'] as const;
const CLASH = { code: 'INVALID_QUEUE_ARGUMENT' };
const NAMES_BOTH = expect.stringMatching(/LabelledJob.*Ship/);

/** Declares a job class. Declaring a name again makes this process forget the earlier class, as if that were another's. */
function declare(name: string, { parent = class {}, aliases = [] as string[] } = {}) {
  class Declared extends parent {}
  Job({ name, aliases, args: [] })(Declared);
  return Declared;
}

describeOnEachSite('a key of another class', (servers) => {
  it('rejects each kind of push, and leaves the holder alone', async () => {
    const main = new FeatureFixture(servers);
    onTestFinished(() => main.stop());
    const options = { ...KEY, queue: `q${randomBytes(6).toString('hex')}` };
    const id = await main.queue.push(job('holder'), { ...options, track: true });
    for (const onDuplicate of POLICIES)
      await expect(main.queue.push(new Ship(), { ...options, onDuplicate })).rejects.toMatchObject(CLASH);
    main.start({ queues: [options.queue] });
    await main.queue.job(id).result();
    expect(await main.queue.push(new Ship(), options)).not.toBeNull();
  });
});

describe.for([
  ['in the backend', {}],
  ['in the state store', { unique: false, browse: false }],
] as const)('with the keys %s', ([, capabilities]) => {
  const open = () => openSite(capabilities);

  it('names both classes, and not the key', async () => {
    const { queue } = await open();
    await queue.push(new Ship(), KEY);
    const { message } = await queue.push(job(), KEY).catch((error) => error);
    expect(message).toEqual(NAMES_BOTH);
    expect(message).not.toContain('secret');
  });

  it.for(POLICIES)(
    'rejects a %s while the holder is delayed or runs, and still retries that',
    async (onDuplicate) => {
      const site = await open();
      const errors: unknown[] = [];
      const push = () =>
        site.queue.push(new Ship(), { ...KEY, onDuplicate }).catch((error) => errors.push(error));
      site.handler = async () => {
        await push();
        throw new Error('No.');
      };
      await site.queue.push(job(), { ...KEY, delaySeconds: 5, maxAttempts: 2 });
      await push();
      await site.skip(6);
      expect(await site.runAll()).toEqual(['a', 'a']);
      expect(errors).toMatchObject([CLASH, CLASH, CLASH]);
    },
  );

  it('does not replace a job that waits for the key', async () => {
    const site = await open();
    let error: unknown;
    site.handler = async (_, { label }) => {
      if (label !== 'first') return;
      await site.queue.push(job('next'), REPLACE);
      error = await site.queue.push(new Ship(), REPLACE).catch((thrown) => thrown);
    };
    await site.queue.push(job('first'), KEY);
    expect(await site.runAll()).toEqual(['first', 'next']);
    expect(error).toMatchObject(CLASH);
  });

  it.for(POLICIES)('accepts a %s after the holder was cancelled', async (onDuplicate) => {
    const site = await open();
    await site.queue.job(await site.queue.push(new Ship(), { ...KEY, track: true })).cancel();
    const id = await site.queue.push(job(), { ...KEY, onDuplicate });
    expect((await site.queue.find(KEY.uniqueKey))?.id).toBe(id);
  });

  it('stores nothing of a call whose own jobs clash', async () => {
    const { queue } = await open();
    const pushing = queue.pushMany([job(), { job: job(), ...KEY }, { job: new Ship(), ...KEY }]);
    const refused = { status: 'refused' };
    await expect(pushing).rejects.toMatchObject({ cause: CLASH, outcomes: [refused, refused, refused] });
    expect(await queue.size()).toBe(0);
  });

  it('stores the other jobs of a call that clashes with a stored job', async () => {
    const site = await open();
    await site.queue.push(new Ship(), { ...KEY, delaySeconds: 60 });
    const pushing = site.queue.pushMany([
      { job: job('clash'), ...KEY },
      { job: job('free'), uniqueKey: 'free' },
    ]);
    const outcomes = [{ status: 'refused', error: CLASH }, { status: 'applied' }];
    await expect(pushing).rejects.toMatchObject({ message: NAMES_BOTH, outcomes });
    expect(await site.runAll()).toEqual(['free']);
  });

  it('runs no member of a batch that has a clash', async () => {
    const site = await open();
    await site.queue.push(new Ship(), { ...KEY, delaySeconds: 60 });
    await expect(site.queue.batch([job(), { job: job(), ...KEY }])).rejects.toMatchObject(CLASH);
    expect(await site.runAll()).toEqual([]);
  });

  it('shares a key between a renamed class and a process that knows only its old name', async () => {
    const { queue } = await open();
    await queue.push(new (declare('Old'))(), { uniqueKey: 'old' });
    const Renamed = declare('Renamed', { aliases: ['Old'] });
    expect(await queue.push(new Renamed(), { uniqueKey: 'old' })).toBeNull();
    await queue.push(new Renamed(), { uniqueKey: 'new' });
    declare('Renamed');
    expect(await queue.push(new (declare('Old'))(), { uniqueKey: 'new' })).toBeNull();
  });

  it('shares a key between the classes of one parent job, also if the producer lacks one', async () => {
    const { queue } = await open();
    const parent = declare('Reminder');
    await queue.push(new (declare('Mail', { parent }))(), KEY);
    declare('Mail');
    const Sms = declare('Sms', { parent: declare('Phone', { parent }) });
    expect([await queue.push(new Sms(), KEY), await queue.push(new parent(), KEY)]).toEqual([null, null]);
    const id = await queue.push(new Sms(), REPLACE);
    expect((await queue.find(KEY.uniqueKey))?.id).toBe(id);
  });

  it('shares a key with a loaded sibling whose job was stored without its parent', async () => {
    const { queue } = await open();
    await queue.push(new (declare('Mail'))(), KEY);
    const parent = declare('Reminder');
    declare('Mail', { parent });
    expect(await queue.push(new (declare('Sms', { parent }))(), KEY)).toBeNull();
  });

  it('does not share a key through a parent that is not a job', async () => {
    const { queue } = await open();
    const parent = class {};
    await queue.push(new (declare('Mail', { parent }))(), KEY);
    await expect(queue.push(new (declare('Sms', { parent }))(), KEY)).rejects.toMatchObject(CLASH);
  });
});

describe('without a state store', () => {
  async function open(intercept: Interceptor) {
    const { jobs } = await memoryServers();
    const { queue } = new WorkerFixture(wrap(jobs, {}, intercept));
    return { jobs, queue, holder: (await queue.push(new Ship(), KEY)) as string };
  }

  it('looks the holder up only after a duplicate', async () => {
    const calls: string[] = [];
    const { queue } = await open((name, call) => (calls.push(name), call()));
    expect(calls).toEqual(['store']);
    // A flood of duplicates is checked to the last one.
    for (let count = 0; count < 150; count += 1)
      await expect(queue.push(job(), KEY)).rejects.toMatchObject(CLASH);
  });

  it('drops the job if the holder cannot be read', async () => {
    const { queue } = await open((name, call) =>
      name === 'findByKey' ? Promise.reject(new ConnectionFailed('Down.')) : call(),
    );
    expect(await queue.push(job(), KEY)).toBeNull();
  });

  it('stores the job if the holder ends before the lookup', async () => {
    const { jobs, queue, holder } = await open(async (name, call) => {
      if (name === 'findByKey') await jobs.removeJob('default', holder);
      return call();
    });
    expect(await queue.push(job(), KEY)).not.toBeNull();
  });

  it('reads the class of an encrypted job', async () => {
    const { queue, close } = await connectQueue(
      memory({ encryption: { keys: [randomBytes(32).toString('base64')] } }),
    );
    onTestFinished(close);
    await queue.push(job(), KEY);
    await expect(queue.push(new Ship(), KEY)).rejects.toMatchObject(CLASH);
  });
});

describe('a clash that is found after the push', () => {
  it('spares a job that takes the key while a replacement is pushed, even when that job is retried', async () => {
    const site = await openSite();
    const end = deferred();
    let running: Promise<unknown> | undefined;
    site.handler = () => site.runs.length === 1 && end.promise.then(() => Promise.reject(new Error('No.')));
    const racing = site.process(async (name, call) => {
      const result = await call();
      if (name !== 'findByKey' || running) return result;
      await site.queue.push(job(), { ...KEY, maxAttempts: 2 });
      running = site.main.worker().processNext(1);
      await eventually('the holder', () => site.runs.length > 0);
      return result;
    });
    await expect(racing.queue.push(new Ship(), REPLACE)).rejects.toMatchObject(CLASH);
    end.resolve();
    await running;
    expect(await site.runAll()).toEqual(['a', 'a']);
  });

  it('moves a job of the outbox to the failed jobs, and relays the others', async () => {
    const fixture = new OutboxFixture(await memoryOutbox());
    await fixture.queue.push(new Ship(), { ...KEY, ...COMMITTED });
    const id = await fixture.push('clash', { ...KEY, ...COMMITTED });
    await fixture.push('free', COMMITTED);
    fixture.startRelay();
    await fixture.relayed();
    expect((await fixture.dbAdmin.failed.list()).jobs).toMatchObject([
      { id, failure: { message: NAMES_BOTH } },
    ]);
    expect(await fixture.queue.size()).toBe(2);
  });

  it('fails the job of a schedule', async () => {
    const site = await timedSite('2026-06-01T00:00:30Z');
    const fixture = (await site.create('code', { name: 'tick', everySeconds: 60, ...KEY }))();
    await fixture.queue.push(new Ship(), KEY);
    site.advance(60);
    await fixture.fire();
    const [{ id, error }] = fixture.reported('schedule.failed');
    expect(error).toMatchObject(CLASH);
    expect(await fixture.queue.job(id).status()).toMatchObject({
      state: 'failed',
      error: { message: NAMES_BOTH },
    });
  });

  it('fails a job that took the key while a separate state store was down', async () => {
    const servers = { jobs: (await memoryServers()).jobs, state: (await memoryServers()).state };
    const without = (prefix: string) =>
      new FeatureFixture(servers, {
        intercept: (name, call) =>
          name.startsWith(prefix) ? Promise.reject(new ConnectionFailed('Down.')) : call(),
      });
    await without('store').queue.push(new Ship(), REPLACE);
    const id = await without('state.').push('a', KEY);
    const main = new FeatureFixture(servers);
    await main.worker().processNext(1);
    expect((await main.admin.failed.list()).jobs).toMatchObject([{ id, failure: { message: NAMES_BOTH } }]);
  });

  it.for(DATABASES)('fails the rows of the inbox on %s', async (database) => {
    const inbox = await openInbox(database, { stateStore: true });
    const row = (name: string, on_duplicate: string) => ({ name, args: {}, unique_key: 'k', on_duplicate });
    await inbox.insert(row('Ship', 'drop'), row('Bill', 'drop'), row('Bill', 'replace'));
    const app = await inbox.work([Ship, defineJob('Bill')], { queues: ['other'] });
    const failed = { message: expect.stringMatching(/Bill.*Ship/) };
    expect(await inbox.failed(app, 2)).toMatchObject([failed, failed]);
    expect(await app.queue.find('k')).toMatchObject({ name: 'Ship' });
  });
});

const ORDERED: PushOptions = { ...REPLACE, queue: 'ordered', group: 'g' };

describeOnDatabases('a key of another class in a transaction', (open) => {
  it.for([true, false])(
    'rejects the push, and the transaction commits (state store: %s)',
    async (hasStore) => {
      const { main, backend, committed } = await open();
      const { queue } = hasStore ? main : new WorkerFixture(backend);
      await queue.push(new Ship(), { uniqueKey: 'stored' });
      await committed(async (transaction) => {
        await queue.push(new Ship(), { uniqueKey: 'own', transaction });
        for (const uniqueKey of ['stored', 'own']) {
          for (const onDuplicate of ['drop', 'join'] as const)
            await expect(queue.push(job(), { uniqueKey, onDuplicate, transaction })).rejects.toMatchObject(
              CLASH,
            );
          expect(await queue.push(new Ship(), { uniqueKey, transaction })).toBeNull();
        }
        await queue.push(job(), { transaction });
      });
      expect(await queue.size()).toBe(3);
    },
  );

  it('runs no member of a batch that has a clash, even if the transaction commits', async () => {
    const { queue, committed, runAll } = await open();
    await queue.push(new Ship(), { ...KEY, delaySeconds: 60 });
    await committed((transaction) =>
      expect(queue.batch([job(), { job: job(), ...KEY }], { transaction })).rejects.toMatchObject(CLASH),
    );
    expect(await runAll()).toEqual([]);
  });

  it('rejects a replacement, whether the holder was stored or is a replacement too', async () => {
    const { queue, committed, runAll } = await open();
    await queue.push(new Workflow('stored'), { uniqueKey: 'stored' });
    await committed(async (transaction) => {
      await queue.push(job('own'), { ...REPLACE, uniqueKey: 'own', transaction });
      for (const uniqueKey of ['stored', 'own'])
        await expect(queue.push(new Ship(), { ...REPLACE, uniqueKey, transaction })).rejects.toMatchObject(
          CLASH,
        );
    });
    expect((await runAll()).toSorted()).toEqual(['own', 'stored']);
  });

  it('rejects a replacement in an ordered group', async () => {
    const { queue, committed } = await open();
    await queue.push(new Ship(), { ...KEY, queue: 'ordered', delaySeconds: 60 });
    await expect(queue.push(job(), ORDERED)).rejects.toMatchObject(CLASH);
    await committed((transaction) =>
      expect(queue.push(job(), { ...ORDERED, transaction })).rejects.toMatchObject(CLASH),
    );
  });
});

describeOnServers('a key that another class takes before a replacement commits', (open) => {
  it('fails the replacement, and leaves that job alone', async () => {
    const { main, queue, begin, runAll } = await open();
    const transaction = await begin();
    const id = await queue.push(new Ship(), { ...REPLACE, transaction });
    await queue.push(new Workflow('stored'), KEY);
    await transaction.commit();
    await fireTimers(main.connection, () => undefined);
    expect(await runAll()).toEqual(['stored']);
    expect(await queue.job(id).status()).toMatchObject({
      state: 'failed',
      error: { message: expect.stringContaining('Ship') },
    });
  });

  it('lets its worker fail it in an ordered group', async () => {
    const { main, queue, begin, runAll } = await open();
    const transaction = await begin();
    const id = await queue.push(job(), { ...ORDERED, transaction });
    const holder = await queue.push(new Ship(), { ...KEY, queue: 'ordered', delaySeconds: 60 });
    await transaction.commit();
    expect(await runAll('ordered')).toEqual([]);
    expect((await main.admin.failed.list()).jobs).toMatchObject([{ id, failure: { message: NAMES_BOTH } }]);
    const found = await queue.find(KEY.uniqueKey, { queue: 'ordered' });
    expect(found?.id).toBe(holder);
    await found?.cancel();
    await main.admin.failed.retry(id);
    expect(await runAll('ordered')).toEqual(['a']);
  });
});
