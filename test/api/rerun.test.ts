// @module-tag no-server
import { randomBytes } from 'node:crypto';
import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { Tracker } from '../../lib/features/tracking/index.js';
import { defineJob, FailJobException, Job, type JobDelivery } from '../../lib/index.js';
import { openProcess, STORES, Task } from '../support/erasure.js';
import { deferred, eventually, waitFor } from '../support/eventually.js';
import { type FeatureFixtureOptions, memoryServers, wrap } from '../support/feature-fixture.js';
import { BAD, CORRECTED, GOOD, openMailer, rejection } from '../support/rerun.js';
import { passInSteps, useVirtualTime } from '../support/time.js';
import { openClient } from '../support/worker/client.js';

useVirtualTime();

const encryption = { keys: [randomBytes(32).toString('base64')] };

async function open(
  features: FeatureFixtureOptions = {},
  options = {},
  declare = (_client): unknown => undefined,
) {
  const servers = await memoryServers();
  const mailer = await openMailer(servers, features, options);
  declare(mailer.client);
  await mailer.start();
  return { ...mailer, servers };
}

class Invite {
  constructor(
    readonly email: string,
    readonly note?: string,
  ) {}

  uniqueKey(): string {
    return this.email;
  }
}
Job({ args: ['email', 'note'], maxAttempts: 1 })(Invite);

async function openInvites() {
  const runs: Invite[] = [];
  const handle = (job: Invite) => {
    if (job.email === BAD && job.note === undefined) throw new FailJobException('No.');
    runs.push(job);
  };
  const mailer = await open({}, {}, (client) => client.handle(Invite, handle));
  const finish = async (job: Invite, options = {}) => {
    const id = (await mailer.queue.push(job, options)) as string;
    await mailer.queue
      .job(id)
      .result()
      .catch(() => undefined);
    return id;
  };
  return { ...mailer, runs, finish };
}

describe('rerun() of a failed job', () => {
  it('keeps its id, its other arguments and the rest of its chain, and replaces the arguments in its status', async () => {
    const { queue, admin, Mail, sent, listed } = await open();
    const [id, next] = await queue.chain([new Mail({ to: BAD, subject: 'Hi' }), new Mail({ to: 'next' })]);
    await listed(id);
    expect(await admin.rerun(id, CORRECTED)).toBe(id);
    await queue.job(next).result();
    expect(sent).toMatchObject([{ id, to: GOOD, subject: 'Hi' }, { to: 'next' }]);
    expect((await queue.job(id).details()).args).toEqual({ data: { to: GOOD, subject: 'Hi' } });
  });

  it('keeps the time for which it was scheduled', async () => {
    const Report = defineJob<{ to: string }>('report', { maxAttempts: 1 });
    const times: unknown[] = [];
    const { admin } = await open({}, {}, (client) =>
      client.handle(Report, ({ data }, { scheduledAt }) => {
        times.push(scheduledAt);
        if (data.to === BAD) throw new FailJobException('No.');
      }),
    );
    await admin.schedules.upsert('report', { job: new Report({ to: BAD }), everySeconds: 1, maxRuns: 1 });
    const { id } = await waitFor('the failure', async () => (await admin.failed.list()).jobs[0]);
    await admin.rerun(id, CORRECTED);
    await eventually('the second run', () => times.length === 2);
    expect(times).toEqual([expect.any(Date), times[0]]);
  });

  it('needs no class without new arguments, and rejects them without it', async () => {
    const { servers, failed, name } = await open();
    const id = await failed({}, { track: false });
    const { admin } = (await openClient(servers)).client;
    await admin.pause(name);
    await expect(admin.rerun(id, CORRECTED)).rejects.toMatchObject({ reason: 'unknown-class' });
    expect(await admin.rerun(id)).toBe(id);
    await expect(admin.rerun(id)).rejects.toMatchObject(rejection('unfinished'));
  });

  it('lets one of two concurrent calls win, whose arguments then run', async () => {
    const { admin, queue, failed, sent } = await open();
    const id = await failed();
    const calls = await Promise.allSettled(
      ['a', 'b'].map((to) => admin.rerun(id, { args: { data: { to } } })),
    );
    await queue.job(id).result();
    expect(calls.filter(({ status }) => status === 'rejected')).toMatchObject([
      { reason: rejection('unfinished') },
    ]);
    expect(sent).toMatchObject([{ to: calls[0].status === 'fulfilled' ? 'a' : 'b' }]);
  });

  it('encrypts a new secret, and hides it in the metadata of the status', async () => {
    const { admin, queue, name, failed, sent } = await open({ encryption });
    const id = await failed({}, { metadata: { ref: 'hunter2-new' } });
    await admin.pause(name);
    await admin.rerun(id, { args: { data: { to: GOOD, token: 'hunter2-new' } } });
    const stored = JSON.parse(String((await admin.browse.find(name, id)).body));
    expect(JSON.stringify(stored.args)).not.toContain('hunter2');
    expect(stored.requires).toContain('encryption');
    expect((await queue.job(id).details()).metadata).toEqual({ ref: '[redacted]' });
    await admin.resume(name);
    await queue.job(id).result();
    expect(sent).toMatchObject([{ token: 'hunter2-new' }]);
  });

  it('needs the key of encrypted arguments', async () => {
    const { servers, Mail, failed } = await open({ encryption });
    const id = await failed({ token: 'hunter2' });
    const { client } = await openClient(servers);
    client.handle(Mail, () => undefined);
    await expect(client.admin.rerun(id, CORRECTED)).rejects.toMatchObject({ code: 'MISSING_ENCRYPTION_KEY' });
  });

  it.each([
    ['an unknown name', { to: GOOD }, 'INVALID_QUEUE_ARGUMENT'],
    ['a value that the schema rejects', { data: { to: 5 } }, 'UNSERIALIZABLE_JOB'],
    ['a placeholder', { data: { subject: '[redacted]' } }, 'INVALID_QUEUE_ARGUMENT'],
    ['a list', [GOOD], 'INVALID_QUEUE_ARGUMENT'],
    ['another group', { data: { subject: 'other' } }, 'RERUN_REJECTED'],
  ])('rejects %s, and leaves the job failed', async (_, args, code) => {
    const schema = v.object({ to: v.string(), subject: v.string(), token: v.optional(v.string()) });
    const { admin, failed } = await open({}, { schema, group: ({ data }) => data.subject });
    const id = await failed({ subject: 'Hi' });
    await expect(admin.rerun(id, { args: args as never })).rejects.toMatchObject({ code });
    expect((await admin.failed.find(id)).job.args).toEqual({ data: { to: BAD, subject: 'Hi' } });
  });

  it('rejects a taken key, and arguments from which the class derives another key', async () => {
    const { admin, queue, finish, runs } = await openInvites();
    const id = await finish(new Invite(BAD));
    await expect(admin.rerun(id, { args: { email: GOOD } })).rejects.toMatchObject(rejection('args-fixed'));
    const rival = await queue.push(new Invite(BAD), { delaySeconds: 60 });
    await expect(admin.rerun(id, { args: { note: 'Hi' } })).rejects.toMatchObject(rejection('key-taken'));
    await admin.cancel(rival);
    await queue.job(await admin.rerun(id, { args: { note: 'Hi' } })).result();
    const withOwnKey = await finish(new Invite(BAD), { uniqueKey: 'own' });
    await queue.job(await admin.rerun(withOwnKey, { args: { email: GOOD } })).result();
    expect(runs).toEqual([new Invite(BAD, 'Hi'), new Invite(GOOD)]);
  });

  it('rejects new arguments on a backend that cannot replace them', async () => {
    const { state } = await memoryServers();
    const { admin, start, failed } = await openMailer({
      jobs: wrap(state, { retryFailedWith: undefined }),
      state,
    });
    await start();
    const id = await failed();
    await expect(admin.rerun(id, CORRECTED)).rejects.toMatchObject({ code: 'QUEUE_NOT_ADMINISTRABLE' });
    expect(await admin.rerun(id)).toBe(id);
  });

  it('rejects a job that an operator has deleted', async () => {
    const { admin, failed } = await open();
    const id = await failed();
    await admin.failed.forget(id);
    await expect(admin.rerun(id)).rejects.toMatchObject(rejection('not-kept'));
  });

  it('pushes a copy once retention has deleted the job, unless its batch has one', async () => {
    const { admin, queue, servers, Mail, failed, listed, sent } = await open();
    const batch = await queue.batch([new Mail({ to: BAD })]);
    await listed(batch.ids[0]);
    const id = await failed();
    await batch.wait().catch(() => undefined);
    await (servers.jobs as never as { flushFailed(): unknown }).flushFailed();
    const copy = await admin.rerun(id, CORRECTED);
    await queue.job(copy).result();
    expect(copy).not.toBe(id);
    expect(sent).toMatchObject([{ id: copy, to: GOOD }]);
    await expect(admin.rerun(batch.ids[0])).rejects.toMatchObject(rejection('unsupported'));
  });
});

describe('rerun() of a member of a batch', () => {
  it('gives the new arguments to a retry of the batch that replaces the job', async () => {
    const [hasRead, mayGoOn] = [deferred(), deferred()];
    const intercept = async (method: string, call: () => Promise<unknown>) => {
      if (method === 'retryFailed') await (hasRead.resolve(), mayGoOn.promise);
      return call();
    };
    const { admin, queue, name, Mail, listed, sent } = await open({ track: false, intercept });
    const batch = await queue.batch([new Mail({ to: BAD })]);
    await listed(batch.ids[0]);
    await eventually('the end of the batch', async () => (await batch.status()).state === 'failed');
    await admin.pause(name);
    const retrying = batch.retry();
    await hasRead.promise;
    await admin.rerun(batch.ids[0], CORRECTED);
    mayGoOn.resolve();
    await retrying;
    await admin.resume(name);
    await eventually('the end of the batch', async () => (await batch.status()).state === 'succeeded');
    expect(sent).toMatchObject([{ to: GOOD }]);
  });

  it('releases the later jobs of a flow', async () => {
    const { admin, queue, Mail, listed, sent } = await open();
    const { ids } = await queue.flow({
      first: new Mail({ to: 'first' }),
      second: { job: new Mail({ to: BAD }), after: ['first'] },
      last: { job: new Mail({ to: 'last' }), after: ['second'] },
    });
    await listed(ids.second);
    await admin.rerun(ids.second, CORRECTED);
    await eventually('the last job', () => sent.length === 3);
    expect(sent.map(({ to }) => to)).toEqual(['first', GOOD, 'last']);
  });

  it('rejects arguments that are too large for the batch', async () => {
    const { admin, queue, Mail, listed } = await open();
    const { ids } = await queue.batch([new Mail({ to: BAD })]);
    await listed(ids[0]);
    const args = { data: { subject: 'x'.repeat(300_000) } };
    await expect(admin.rerun(ids[0], { args })).rejects.toMatchObject({ code: 'UNSERIALIZABLE_JOB' });
  });
});

describe('rerun() of a job with steps or a parent', () => {
  const Flow = defineJob<{ to: string }>('flow', { steps: true, maxAttempts: 1 });
  const send = (to: string) =>
    to === BAD ? Promise.reject(new FailJobException('No.')) : Promise.resolve(to);

  async function failedFlow(handle: (to: string, steps: JobDelivery['steps'], Mail) => unknown) {
    const mailer = await open({}, {}, (client) =>
      client.handle(Flow, ({ data }, { steps }) => handle(data.to, steps, mailer.Mail)),
    );
    const id = await mailer.queue.push(new Flow({ to: BAD }));
    await expect(mailer.queue.job(id).result()).rejects.toThrow();
    const child = async () => (await mailer.admin.failed.list({ queue: mailer.name })).jobs[0].id;
    return { ...mailer, id, child };
  }

  it('takes new arguments if its first step has failed', async () => {
    const { admin, queue, id } = await failedFlow((to, steps) => steps.run('send', () => send(to)));
    expect(await queue.job(await admin.rerun(id, CORRECTED)).result()).toBe(GOOD);
  });

  it('rejects a change once a step has finished, but not the same arguments', async () => {
    const { admin, id } = await failedFlow(async (to, steps) => {
      await steps.run('render', () => to);
      await steps.run('send', () => send(to));
    });
    await expect(admin.rerun(id, CORRECTED)).rejects.toMatchObject(rejection('args-fixed'));
    expect(await admin.rerun(id, { args: { data: { to: BAD } } })).toBe(id);
  });

  it('gives a child new arguments, whose success then counts for its parent', async () => {
    const { admin, queue, id, child, sent } = await failedFlow((to, steps, Mail) =>
      steps.job('mail', new Mail({ to })),
    );
    await queue.job(await admin.rerun(await child(), CORRECTED)).result();
    await queue.job(await admin.rerun(id)).result();
    expect(sent).toMatchObject([{ to: GOOD }]);
  });

  it('rejects new arguments for a child whose parent would start afresh', async () => {
    const { admin, child } = await failedFlow(async (to, steps, Mail) => {
      await steps.run('reserve', () => 1, { undo: () => undefined });
      await steps.job('mail', new Mail({ to }));
    });
    await expect(admin.rerun(await child(), CORRECTED)).rejects.toMatchObject(rejection('args-fixed'));
  });
});

describe('rerun() of a job that has succeeded or was cancelled', () => {
  it('pushes a tracked copy with the same queue, group and metadata, but without the trace or the chain', async () => {
    const { admin, queue, name, Mail, sent } = await open({ encryption }, { queue: 'unused' });
    const metadata = { tenant: 'acme', traceparent: 'old' };
    const options = { queue: name, group: 'g', metadata, delaySeconds: 60 };
    const [id] = await queue.chain(
      [new Mail({ to: BAD, token: 'hunter2' }), new Mail({ to: 'next' })],
      options,
    );
    await admin.cancel(id);
    const copy = await admin.rerun(id, CORRECTED);
    const { job, body } = await admin.browse.find(name, copy);
    expect(job).toMatchObject({ group: 'g', maxAttempts: 1, args: { data: { to: GOOD, token: 'hunter2' } } });
    expect(job.metadata).toEqual({ tenant: 'acme' });
    expect(JSON.parse(String(body))).toMatchObject({ chain: [], track: { args: true } });
    expect(body).not.toContain('hunter2');
    expect([(await queue.job(id).status()).state, sent]).toEqual(['cancelled', []]);
  });

  it('applies a schema once', async () => {
    const to = v.pipe(
      v.string(),
      v.transform((text) => `<${text}>`),
    );
    const { admin, queue, succeeded, sent } = await open({}, { schema: v.object({ to }), sensitive: false });
    await queue.job(await admin.rerun(await succeeded())).result();
    expect(sent).toMatchObject([{ to: `<${GOOD}>` }, { to: `<${GOOD}>` }]);
  });

  it('keeps an undefined argument and the key of the push, and derives the key of new arguments', async () => {
    const { admin, queue, finish, runs } = await openInvites();
    const [keyed, derived] = [
      await finish(new Invite(GOOD), { uniqueKey: 'own' }),
      await finish(new Invite(GOOD)),
    ];
    await admin.pause('default');
    const copies = [await admin.rerun(keyed), await admin.rerun(derived, { args: { email: 'bob' } })];
    expect([(await queue.find('own')).id, (await queue.find('bob')).id]).toEqual(copies);
    await expect(admin.rerun(keyed)).rejects.toMatchObject(rejection('key-taken'));
    await admin.resume('default');
    await Promise.all(copies.map((id) => queue.job(id).result()));
    expect(runs.slice(2)).toEqual([new Invite(GOOD), new Invite('bob')]);
  });

  it.each([
    ['arguments that were not kept', { track: { args: false } }],
    ['a secret in the metadata', { metadata: { ref: 'is hunter2' } }],
    ['a secret in the group', { group: 'hunter2' }],
  ])('rejects %s', async (_, options) => {
    const { admin, succeeded } = await open();
    await expect(admin.rerun(await succeeded({ token: 'hunter2' }, options))).rejects.toMatchObject(
      rejection('not-kept'),
    );
  });

  it('rejects metadata that a chain has made too large for the status', async () => {
    const { admin, queue, Mail } = await open();
    const links = ['a', 'b'].map((key) => ({
      job: new Mail({ to: GOOD }),
      metadata: { [key]: 'x'.repeat(3_000) },
    }));
    const [, id] = await queue.chain(links);
    await queue.job(id).result();
    await expect(admin.rerun(id)).rejects.toMatchObject(rejection('not-kept'));
  });
});

it('rerun() rejects an unknown job, and one that waits', async () => {
  const { admin, push } = await open();
  await expect(admin.rerun('f'.repeat(32))).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
  for (const track of [true, false]) {
    const id = await push({ to: GOOD }, { delaySeconds: 60, track });
    await expect(admin.rerun(id)).rejects.toMatchObject(rejection('unfinished'));
  }
});

it('repairs the failures that searchAll() finds in a range of time', async () => {
  const { admin, failed, sent } = await open();
  await failed({ subject: 'earlier' });
  await passInSteps(1);
  const since = new Date();
  const ids = [await failed(), await failed({}, { track: false })];
  await passInSteps(1);
  for await (const job of admin.searchAll({ states: ['failed'], since, until: new Date() }))
    await admin.rerun(job.id, CORRECTED);
  await eventually('both mails', () => sent.length === 2);
  expect(sent.map(({ id }) => id).toSorted()).toEqual(ids.toSorted());
});

it('copies no job of another connection in the same state store', async () => {
  const [state, ...stores] = await Promise.all([1, 2, 3].map(() => STORES.memory()));
  const [own, other] = await Promise.all(
    stores.map((store, at) =>
      openProcess(store, () => ({
        default: store.backend({ stateStore: 'state', storedName: `app-${at}` }),
        state: state.backend({}),
      })),
    ),
  );
  await own.start();
  const id = await own.queue.push(new Task({ text: 'once' }), { track: { args: true } });
  await own.queue.job(id).result();
  await expect(other.admin.rerun(id)).rejects.toMatchObject(rejection('unsupported'));
  expect(await own.admin.rerun(id)).not.toBe(id);
});

it('replaces no stored value with undefined', async () => {
  const { admin, failed } = await open();
  const id = await failed();
  for (const args of [{ data: undefined }, { data: { to: undefined } }])
    await expect(admin.rerun(id, { args })).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  expect(await admin.rerun(id, { args: { data: { to: GOOD, subject: undefined } } })).toBe(id);
});

it.for(['metadata', 'group', 'key'])('finds no jobs to repair with an undefined %s', async (field) => {
  const { admin, failed } = await open();
  await failed();
  const jobs = Array.fromAsync(admin.searchAll({ states: ['failed'], [field]: undefined }));
  await expect(jobs).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
});

describe('rerun() without the class of a finished job', () => {
  const OPTIONS = { maxAttempts: 4, priority: 7, leaseSeconds: 45, expiresInSeconds: 600 };
  const PUSH = { group: 'acme', metadata: { tenant: 'acme' }, backoff: [5] };

  it.each([
    ['a succeeded job', {}, {}, false],
    ['a succeeded job with a key', {}, { uniqueKey: 'a' }, false],
    ['a succeeded job with steps', { steps: true }, { uniqueKey: 'a' }, false],
    ['a cancelled job', {}, {}, true],
    ['a cancelled job with a key', {}, { uniqueKey: 'a' }, true],
  ])('pushes the same message again for %s', async (_, options, more, isCancelled) => {
    const { servers, queue, admin, name, push } = await open({ encryption }, { ...OPTIONS, ...options });
    const messageOf = async (id: string) => {
      const { header, body } = await admin.browse.find(name, id);
      return { header, body: { ...JSON.parse(String(body)), id: 0, pushedAt: 0, dueAt: 0, track: 0 } };
    };
    await admin.pause(name);
    const id = await push({ to: GOOD, token: 'hunter2' }, { ...PUSH, ...more });
    const original = await messageOf(id);
    if (isCancelled) await admin.cancel(id);
    else await Promise.all([admin.resume(name), queue.job(id).result()]);
    await eventually('its end', async () => (await admin.browse.find(name, id)) === null);
    await admin.pause(name);
    const { admin: withoutClass } = (await openClient(servers)).client;
    await expect(withoutClass.rerun(id, CORRECTED)).rejects.toMatchObject({ reason: 'unknown-class' });
    const copy = await withoutClass.rerun(id);
    expect(await messageOf(copy)).toEqual(original);
    await admin.resume(name);
    await queue.job(copy).result();
  });

  it('rejects a status that lacks the options of its job', async () => {
    const { servers, queue, admin, succeeded } = await open();
    const id = await succeeded();
    const { records } = queue.connection.feature(Tracker);
    await records.update(id, (record) => record && { ...record, forCopy: undefined });
    const { admin: withoutClass } = (await openClient(servers)).client;
    await expect(withoutClass.rerun(id)).rejects.toMatchObject(rejection('not-kept'));
    expect(await admin.rerun(id)).not.toBe(id);
  });
});
