// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { Queue as BullQueue } from '../../lib/bullmq.js';
import { encodeBody, type JobBody } from '../../lib/contract/index.js';
import { Arg, defineJob, Job, memory, provideJobs, QueueConsumer, Sensitive } from '../../lib/index.js';
import { jobDefinition } from '../../lib/jobs/index.js';
import { defineListenerJob } from '../../lib/listeners/listener-job.js';
import { drain, recordQueues, runJob } from '../../lib/testing.js';
import { boot } from '../module/support/boot.js';
import { waitFor } from '../support/eventually.js';
import { wrap } from '../support/feature-fixture.js';
import { connect, KEY, keyed, NEW_KEY, reveals, SECRET, sharedMemory, tampered } from './support.js';

class Send {
  constructor(
    readonly to: string,
    readonly token?: unknown,
    readonly pin?: unknown,
  ) {}

  handle() {
    return this.token;
  }
}
for (const index of [1, 2]) {
  Sensitive()(Send, undefined, index);
  Arg(Object)(Send, undefined, index);
}
Job({ name: 'send' })(Send);

const Plain = defineJob('plain');
const Fields = defineJob('fields', { sensitive: ['token', '__proto__'] });
const Whole = defineJob('whole', { sensitive: true });
const Checked = defineJob('checked', {
  sensitive: ['email'],
  schema: z.object({ email: z.email(), tenant: z.string() }),
  group: ({ data }) => data.email,
});

const LONG = `${SECRET} "é😀\n`.repeat(20_000);
const TRACKED = { track: { args: true } };
const echo = (job) => job.data ?? job.token;
const failedJob = ({ admin }) => waitFor('a failed job', async () => (await admin.failed.list()).jobs[0]);
const storedBody = async ({ admin }, id) =>
  JSON.parse((await admin.browse.find('default', id)).body) as JobBody;

/** Replaces a waiting job by one with a changed body. */
async function rewrite(backend, id: string, change: (body: string) => string) {
  const { header, body, queue } = await backend.findJob('default', id);
  await backend.removeJob(queue, id);
  await backend.store([{ id, queue, header, body: change(body), delaySeconds: 0 }]);
}

describe('with a key', () => {
  const IMITATION = {
    '#encrypted': { paths: [['data']], values: 'x' },
    '$instance:Ciphertext': 'x',
    other: '[encrypted]',
  };

  test.each([
    [
      'an argument',
      new Send(
        'lovelace',
        { at: new Date(5), size: 1n, bytes: Buffer.from(SECRET), text: `${SECRET} é\n` },
        null,
      ),
    ],
    ['a field', new Fields({ token: SECRET, to: 'lovelace' })],
    ['a field next to one that looks like a tag', new Fields({ token: SECRET, $date: 1, to: 'lovelace' })],
    ['a field named __proto__', new Fields(JSON.parse(`{ "__proto__": "${SECRET}", "to": "lovelace" }`))],
    ['data that lacks the expected fields', new Fields([SECRET])],
    ['all data', new Whole({ nested: [SECRET] })],
    ['a long string that only begins like base64', new Whole(`${'ab'.repeat(150_000)}\n${SECRET}`)],
    ['a long list', new Fields({ token: Array(30_000).fill(SECRET), to: 'lovelace' })],
    [
      'long strings',
      new Send('lovelace', { text: LONG, bytes: Buffer.from(LONG), list: [LONG], size: 1 }, LONG),
    ],
    ['a field with a schema', new Checked({ email: `${SECRET}@example.com`, tenant: 'lovelace' })],
    ['data that imitates a ciphertext', new Fields({ ...IMITATION, token: SECRET })],
  ])('%s is stored encrypted, and reaches the handler exactly', async (_, job) => {
    const app = await connect(memory({ stateStore: true, ...TRACKED, ...keyed(KEY) }));
    const got = [];
    app.handle(job.constructor, (each) => void got.push(each));
    const id = await app.queue.push(job, { group: 'tenant' });
    const { body } = await app.admin.browse.find('default', id);
    expect(reveals(body, SECRET)).toBe(false);
    expect(body.includes('lovelace')).toBe(
      JSON.stringify(job, (_, each) => (typeof each === 'bigint' ? 0 : each)).includes('lovelace'),
    );
    await app.workers.start();
    await app.queue.job(id).result();
    expect(got).toEqual([job]);
    expect(JSON.stringify(got[0].data)).toBe(JSON.stringify(job.data));
  });

  test('the sensitive argument of an event is encrypted, and its others are not', async () => {
    class Invited {
      constructor(
        readonly to: string,
        readonly token: string,
      ) {}
    }
    Sensitive()(Invited, undefined, 1);
    const method = { method: 'on', parameters: [{ name: 'payload', declared: Invited, emitted: undefined }] };
    const settings = { ...jobDefinition(Plain), sensitive: false, group: undefined };
    const { target } = defineListenerJob('Invitations.on', method, settings);
    const app = await connect(memory(keyed(KEY)));
    const id = await app.queue.push(new target('invited', new Invited('lovelace', SECRET)));
    const { body, job } = await app.admin.browse.find('default', id);
    expect([body.includes('lovelace'), reveals(body, SECRET)]).toEqual([true, false]);
    expect(job.args.payload).toEqual({ to: 'lovelace', token: SECRET });
  });

  test('a result that imitates a ciphertext stays as it is', async () => {
    const app = await connect(memory({ stateStore: true, track: true, ...keyed(KEY) }));
    const result = { '$instance:Ciphertext': new Date(5) };
    app.handle(Plain, () => result);
    await app.workers.start();
    expect(await app.queue.job(await app.queue.push(new Plain(1))).result()).toEqual(result);
  });

  test("a value stays a secret if the worker's class does not mark it", async () => {
    const app = await connect(memory(keyed(KEY)));
    app.handle(defineJob('fields'), ({ data }) => Promise.reject(new Error(`${data.token} was declined.`)));
    await app.queue.push(new Fields({ token: SECRET }));
    await app.workers.start();
    expect((await failedJob(app)).failure.message).toBe('[redacted] was declined.');
  });

  test.each([
    [
      'is changed',
      ({ texts, ...entry }) => ({ ...entry, texts: [JSON.parse(tampered(JSON.stringify(texts[0])))] }),
    ],
    ['is missing', (entry) => ({ ...entry, texts: [] })],
    ['is left out', ({ paths, values }) => ({ paths, values })],
  ])('a job fails if the ciphertext of a long string %s', async (_, change) => {
    const { open, backend } = await sharedMemory();
    const app = await open(KEY);
    app.handle(Send, echo);
    await rewrite(backend, await app.queue.push(new Send('lovelace', LONG)), (text) => {
      const body = JSON.parse(text);
      expect(body.requires).toContain('encryptedTexts');
      body.args['#encrypted'] = change(body.args['#encrypted']);
      return JSON.stringify(body);
    });
    await app.workers.start();
    expect((await failedJob(app)).failure.error).toBe('DecryptionFailedException');
  });

  test('equal secrets have different ciphertexts', async () => {
    const app = await connect(memory(keyed(KEY)));
    const ids = await app.queue.pushMany([new Send('a', SECRET), new Send('a', SECRET)]);
    const [first, second] = await Promise.all(ids.map((id) => storedBody(app, id)));
    expect(first.args).not.toEqual(second.args);
  });

  test('a job without a secret is stored as it is without a key', async () => {
    const { open, backend } = await sharedMemory();
    const stored = [];
    for (const app of [await open(KEY), await open()])
      for (const job of [new Plain({ a: 1 }), new Fields({ to: 'lovelace' })]) {
        const { header, body } = await backend.findJob('default', await app.queue.push(job));
        stored.push({ header, body: { ...JSON.parse(body), id: 0, pushedAt: 0 } });
      }
    expect(stored.slice(0, 2)).toEqual(stored.slice(2));
  });

  test('a unique key from a secret still finds its duplicate, also after a rotation', async () => {
    const { open } = await sharedMemory();
    expect(
      await (await open(KEY)).queue.push(new Send('lovelace', SECRET), { uniqueKey: SECRET }),
    ).not.toBeNull();
    expect(
      await (await open(NEW_KEY, KEY)).queue.push(new Send('lovelace', SECRET), { uniqueKey: SECRET }),
    ).toBeNull();
  });

  test('displays and searches are as without a key', async () => {
    const shown = [];
    for (const keys of [[], [KEY]]) {
      const app = await (await sharedMemory(TRACKED)).open(...keys);
      const email = `${SECRET}@example.com`;
      app.handle(Checked, ({ data }) => ({ sent: data.email }));
      const id = await app.queue.push(new Checked({ email, tenant: 'lovelace' }), {
        metadata: { by: email },
      });
      const show = async () => {
        const { args, group, metadata, result } = (await app.admin.explain(id)).job;
        const found = [];
        for (const text of ['lovelace', SECRET]) found.push((await app.admin.search({ text })).jobs.length);
        return { args, group, metadata, result, found };
      };
      const waiting = await show();
      await app.workers.start();
      await app.queue.job(id).result();
      shown.push([waiting, await show()]);
    }
    expect(shown[1]).toEqual(shown[0]);
    expect(shown[1][1]).toMatchObject({ group: '[redacted]', result: { sent: '[redacted]' }, found: [1, 0] });
  });

  test('the test helpers run jobs on a connection that encrypts', async () => {
    const connections = { default: memory({ stateStore: true, track: true, ...keyed(KEY) }) };
    const { app, queue } = await boot(provideJobs(Send), { connections });
    expect(await runJob(app, new Send('lovelace', SECRET))).toMatchObject({ status: { result: SECRET } });
    await queue.push(new Send('lovelace', SECRET));
    expect(await drain(app)).toMatchObject([{ status: { result: SECRET } }]);
  });

  test('recordQueues() compares plain values, although the application encrypts', async () => {
    let queues;
    const override = (builder) => (queues = recordQueues(builder));
    const { queue } = await boot(provideJobs(Send), {
      connections: { default: memory(keyed(KEY)) },
      override,
    });
    await queue.push(new Send('lovelace', SECRET));
    expect(queues.pushed(Send, new Send('lovelace', SECRET)).jobs).toEqual([new Send('lovelace', SECRET)]);
  });

  test('the BullMQ classes show no ciphertext, and do not copy a job without its data', async () => {
    const { open, backend } = await sharedMemory(TRACKED);
    const app = await open(KEY);
    const id = await app.queue.push(new Send('lovelace', SECRET));
    app.handle(Send, echo);
    await app.workers.start();
    await app.queue.job(id).result();
    const featureOptions = { stateStore: true, ...keyed(KEY) };
    const bull = new BullQueue('default', {
      connection: () => wrap(backend, { featureOptions, close: async () => undefined }),
    });
    const job = await bull.getJob(id);
    expect(job.data).toEqual({ to: 'lovelace', token: '[encrypted]' });
    await expect(job.retry('completed')).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
    await bull.close();
  });
});

describe('turning it on and rotating', () => {
  test('a job and a result from before the key still open, and the worker warns of the plain job', async () => {
    const { open } = await sharedMemory(TRACKED);
    const [before, after] = [await open(), await open(KEY)];
    before.handle(Send, echo);
    const worker = await before.workers.start();
    const finished = await before.queue.push(new Send('lovelace', SECRET));
    await before.queue.job(finished).result();
    await worker.stop();
    const waiting = await before.queue.push(new Send('lovelace', SECRET));
    after.handle(Send, echo);
    await after.workers.start();
    for (const id of [finished, waiting]) expect(await after.queue.job(id).result()).toBe(SECRET);
    const warnsOfKey = ({ logs }) => logs.some((line) => String(line).includes('`encryption`'));
    expect([warnsOfKey(before), warnsOfKey(after)]).toEqual([false, true]);
  });

  test("the processes of two neighbouring deploys read each other's jobs and results", async () => {
    const deploys = [[KEY], [KEY, NEW_KEY], [NEW_KEY, KEY], [NEW_KEY]];
    const pairs = deploys.slice(1).flatMap((next, index) => [
      [deploys[index], next],
      [next, deploys[index]],
    ]);
    for (const [producerKeys, workerKeys] of pairs) {
      const { open } = await sharedMemory(TRACKED);
      const [producer, worker] = [await open(...producerKeys), await open(...workerKeys)];
      worker.handle(Send, echo);
      await worker.workers.start();
      expect(await producer.queue.job(await producer.queue.push(new Send('lovelace', SECRET))).result()).toBe(
        SECRET,
      );
    }
  });

  test('a stored schedule keeps its key until upsert() stores it again', async () => {
    const { open } = await sharedMemory();
    const [old, rotated, last] = [await open(KEY), await open(NEW_KEY, KEY), await open(NEW_KEY)];
    const schedule = { job: new Send('lovelace', SECRET), cron: '0 0 1 1 *' };
    const tokenOfRun = async () =>
      (await last.admin.browse.find('default', await rotated.schedules.runNow('yearly'))).job.args.token;
    await old.schedules.upsert('yearly', schedule);
    expect(await tokenOfRun()).toBe('[encrypted]');
    await rotated.schedules.upsert('yearly', schedule);
    expect(await tokenOfRun()).toBe(SECRET);
  });
});

describe.each([
  ['no key', []],
  ['another key', [NEW_KEY]],
])('a process with %s', (_, keys) => {
  async function pushed(job, features = TRACKED) {
    const { open, backend } = await sharedMemory(features);
    const [owner, other] = [await open(KEY), await open(...keys)];
    const id = await owner.queue.push(job);
    const keyId = owner.queue.connection.keyring.ids[0];
    return { owner, other, id, keyId, backend };
  }

  test('postpones the job, which a worker with the key then runs', async () => {
    const { owner, other, id, keyId } = await pushed(new Send('lovelace', SECRET));
    other.handle(Send, () => 'wrong');
    const worker = await other.workers.start();
    await waitFor('a postponement', () =>
      other.logs.some(({ event, error }) => event === 'job.not-rebuilt' && error.includes(keyId)),
    );
    await worker.stop();
    owner.handle(Send, echo);
    await owner.workers.start();
    expect(await owner.queue.job(id).result()).toBe(SECRET);
    expect(await owner.queue.job(id).status()).toMatchObject({ attempts: 1 });
  });

  test("fails the job after its grace with the key's id, and can retry it", async () => {
    const { owner, other, id, keyId } = await pushed(new Send('lovelace', SECRET));
    const called = [];
    other.handle(Send, () => called.push('handle'), { onFailed: () => called.push('onFailed') });
    const worker = await other.workers.start({ schemaGraceSeconds: 0 });
    const { failure, job } = await failedJob(other);
    await worker.stop();
    expect(failure).toMatchObject({
      error: 'MissingEncryptionKeyException',
      message: expect.stringContaining(keyId),
    });
    expect({ called, args: job.args }).toEqual({
      called: [],
      args: { to: 'lovelace', token: '[encrypted]' },
    });
    expect((await owner.admin.failed.find(id)).job.args).toEqual({ to: 'lovelace', token: SECRET });
    expect(await other.admin.failed.retry(id)).toBe('retried');
    owner.handle(Send, echo);
    await owner.workers.start();
    expect(await owner.queue.job(id).result()).toBe(SECRET);
  });

  test('shows [encrypted], hides the group, and can cancel the job', async () => {
    const { other, id } = await pushed(new Checked({ email: `${SECRET}@example.com`, tenant: 'lovelace' }));
    other.handle(Checked, echo);
    const { job } = await other.admin.explain(id);
    expect(job).toMatchObject({ args: { data: '[encrypted]' }, group: '[encrypted]' });
    expect(await other.queue.job(id).cancel()).toBe(true);
    const shown = [
      job,
      await other.admin.explain(id),
      await other.queue.job(id).details(),
      await other.admin.search({}),
    ];
    expect(JSON.stringify(shown)).not.toMatch(/hunter2|==:/);
  });

  test('writes no secret from the group or the metadata into the status', async () => {
    const { owner, other } = await pushed(new Plain(1));
    const id = await owner.queue.push(new Send('lovelace', SECRET), {
      group: SECRET,
      metadata: { by: SECRET, to: 'lovelace' },
    });
    for (const app of [owner, other]) app.handle(Send, () => undefined);
    const worker = await other.workers.start({ schemaGraceSeconds: 0 });
    await waitFor('the failure', async () => (await owner.admin.failed.find(id)) ?? false);
    await worker.stop();
    expect(JSON.stringify(await owner.queue.job(id).details())).not.toMatch(/"(group|by)":"hunter2/);
    await owner.admin.failed.retry(id);
    await owner.workers.start();
    await owner.queue.job(id).result();
    expect((await owner.queue.job(id).details()).metadata).toEqual({ by: '[redacted]', to: 'lovelace' });
  });

  test('finds a job by what is not sensitive', async () => {
    const { other, id } = await pushed(new Fields({ token: SECRET, to: 'lovelace' }));
    other.handle(Fields, echo);
    const { jobs } = await other.admin.search({ text: 'lovelace' });
    expect(jobs).toMatchObject([{ id, args: { data: { token: '[encrypted]', to: 'lovelace' } } }]);
  });

  test('reads the status of a result with a secret, but not the result', async () => {
    const { owner, other, id } = await pushed(new Send('lovelace', SECRET));
    owner.handle(Send, ({ to, token }) => (to === 'lovelace' ? { token } : new Date(5)));
    await owner.workers.start();
    await expect(other.queue.job(id).result()).rejects.toMatchObject({ code: 'MISSING_ENCRYPTION_KEY' });
    expect(await other.queue.job(id).status()).toMatchObject({ result: { token: '[redacted]' } });
    expect(await other.queue.job(await owner.queue.push(new Send('bob', SECRET))).result()).toEqual(
      new Date(5),
    );
  });

  test('postpones a job of a flow that reads an encrypted result', async () => {
    const { open } = await sharedMemory();
    const [owner, other] = [await open(KEY), await open(...keys)];
    const flow = await owner.queue.flow({
      first: new Send('lovelace', SECRET),
      second: { job: new Plain(1), queue: 'later', after: ['first'] },
    });
    for (const app of [owner, other]) {
      app.handle(Send, echo);
      app.handle(Plain, async (_, delivery) => (await delivery.results()).first.length);
    }
    const first = await owner.workers.start({ queues: ['default'] });
    const wrong = await other.workers.start({ queues: ['later'] });
    await waitFor('a postponement', () => other.logs.some(({ event }) => event === 'job.not-rebuilt'));
    await wrong.stop();
    await first.watch('later');
    await flow.wait();
    expect(await flow.results()).toEqual({ first: SECRET, second: SECRET.length });
  });

  test('gives the job to no QueueConsumer, and keeps it', async () => {
    const { owner, other, id } = await pushed(new Send('lovelace', SECRET), {});
    const plain = await owner.queue.push(new Plain(1));
    expect(await new QueueConsumer(other.queue).pop(1, ['default'])).toMatchObject({ id: plain });
    expect(await owner.admin.browse.find('default', id)).toMatchObject({
      state: 'delayed',
      job: { attempts: 1 },
    });
  });
});

test('a QueueConsumer with the key gets exact values, and stores none in an error', async () => {
  const app = await connect(memory(keyed(KEY)));
  const consumer = new QueueConsumer(app.queue);
  await app.queue.push(new Send('lovelace', SECRET));
  const job = await consumer.pop(1, ['default']);
  expect(job.args).toEqual({ to: 'lovelace', token: SECRET });
  await consumer.fail(job, new Error(`${SECRET} was rejected.`));
  const { body, failure } = await failedJob(app);
  expect(JSON.stringify([body, failure])).not.toContain(SECRET);
});

const withEntry = (change) => (text) => {
  const body = JSON.parse(text);
  return encodeBody({ ...body, args: { ...body.args, '#encrypted': change(body.args['#encrypted']) } });
};

test.each([
  ['a changed character', tampered],
  ['missing bytes', withEntry((entry) => ({ ...entry, values: entry.values.slice(0, -8) }))],
  ['a short tag', withEntry((entry) => ({ ...entry, values: entry.values.replace(/.{18}==:/, '==:') }))],
  ['swapped arguments', withEntry((entry) => ({ ...entry, paths: entry.paths.toReversed() }))],
  ['plain values in its place', withEntry((entry) => ({ ...entry, values: ['a', 'b'] }))],
  ['no paths', withEntry(({ values }) => ({ values }))],
  ['nothing in its place', withEntry(() => null)],
])('a ciphertext with %s fails its job at once, and no other', async (_, change) => {
  const { open, backend } = await sharedMemory(TRACKED);
  const app = await open(KEY);
  const got = [];
  app.handle(Send, ({ to }) => void got.push(to));
  const id = await app.queue.push(new Send('changed', SECRET, '1234'), { maxAttempts: 5 });
  await rewrite(backend, id, change);
  await app.workers.start();
  expect(await failedJob(app)).toMatchObject({
    id,
    failure: { cause: 'fatal', error: 'DecryptionFailedException' },
  });
  await app.queue.job(await app.queue.push(new Send('intact', SECRET))).result();
  expect(got).toEqual(['intact']);
});
