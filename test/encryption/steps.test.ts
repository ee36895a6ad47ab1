// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { OutcomeUnknown } from '../../lib/contract/index.js';
import { Job } from '../../lib/jobs/index.js';
import { DAY, manualSite, Order, shop, throwing } from '../features/steps/support.js';
import { waitFor } from '../support/eventually.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { KEY, keyed, NEW_KEY, SECRET, tampered } from './support.js';

const withKey = () => keyed(KEY);
const NO_KEY = { encryption: undefined };
const SQS_LIKE = { capabilities: { freeDeferral: false, countsCrashes: true } };

async function pagesOf(site, { id }): Promise<(string | undefined)[]> {
  const names = Array.from({ length: 20 }, (_, index) => `${id}:${index}`);
  const { records } = await site.servers.state.stateStore().read('steps-page', names);
  return records.flatMap((record) => record?.value ?? []);
}

/** Lets a process take the job many times, until long after its grace. */
async function outlastGrace(site, process, seconds = 60): Promise<void> {
  const worker = process.worker({ queues: [site.name] });
  for (let time = 0; time < 40; time += 1) {
    while ((await site.servers.jobs.count(site.name)).ready > 0) await worker.processNext(0.001);
    site.clock.ms += seconds * 1_000;
  }
}

describe.each([
  ['on a backend that postpones for free', {}],
  ['on a backend that counts every delivery', SQS_LIKE],
])('a missing key %s', (_, backend) => {
  test('writes no journal entry, takes no signal, cancels no child and starts no undo', async () => {
    const site = await shop(withKey, backend);
    const job = await site.begin(async (steps) => {
      await site.charge(steps);
      const child = steps.job('child', new LabelledJob('child'), { queue: 'children' });
      const { data } = await steps.waitFor('go');
      return [data, await child];
    });
    await job.signal('go', SECRET);
    const before = await pagesOf(site, job);
    await outlastGrace(site, site.process(NO_KEY));
    expect(await pagesOf(site, job)).toEqual(before);
    expect(await job.steps()).toMatchObject({ signals: [{ name: 'go' }], isUndoing: false });
    expect([await site.stateOf(job), await site.owed()]).toEqual(['waiting', []]);
    await site.work('children');
    await site.pass(60);
    expect(await job.result()).toEqual([SECRET, 'child']);
    expect(site.ran).toEqual(['charge', 'child']);
  });

  test('of a child does not fail its parent', async () => {
    const site = await shop(withKey, backend);
    const job = await site.begin(async (steps) => {
      await site.charge(steps);
      return steps.job('child', new LabelledJob('child'), { queue: 'children' });
    });
    await outlastGrace({ ...site, name: 'children' }, site.process(NO_KEY));
    await site.work('children');
    await site.pass(60);
    expect([await job.result(), site.ran]).toEqual(['child', ['charge', 'child']]);
  });
});

test('a backend that counts every delivery spends no attempt of a plain job during its grace', async () => {
  const site = await shop(withKey, SQS_LIKE);
  const other = site.process(NO_KEY);
  const pushes = [true, false].map((track) => site.push({ track }, new LabelledJob(`${track}`)));
  await Promise.all(pushes);
  await outlastGrace(site, other, 10);
  await site.pass(60);
  expect(site.ran.toSorted()).toEqual(['false', 'true']);
  const job = await site.push({ track: true }, new LabelledJob('late'));
  await outlastGrace(site, other);
  expect(await job.status()).toMatchObject({
    state: 'failed',
    error: { name: 'MissingEncryptionKeyException' },
  });
});

test("the missing key of another job is an ordinary error, so it does not repeat a handler's effects", async () => {
  const site = await shop(withKey);
  const rotated = site.process(keyed(NEW_KEY, KEY));
  site.plain = () => SECRET;
  const token = await site.push({ queue: 'tokens', track: true }, new LabelledJob('token', SECRET));
  await site.work('tokens', rotated);
  site.plain = (label) => (site.ran.push(label), token.result());
  await site.push({}, new LabelledJob('plain'));
  const parent = await site.begin((steps) => steps.job('child', new LabelledJob('child'), site.here));
  await outlastGrace(site, site.main);
  expect([site.ran, await site.stateOf(parent)]).toEqual([['plain', 'child'], 'failed']);
});

test('a missing key for the results of a flow starts no undo, also inside a step', async () => {
  const site = await shop(withKey);
  const rotated = site.process(keyed(NEW_KEY, KEY));
  site.plain = () => SECRET;
  site.code = async (steps, _, delivery) => {
    await site.charge(steps);
    site.ran.push(await steps.run('read', async () => (await delivery.results()).token));
  };
  await site.main.queue.flow({
    token: { job: new LabelledJob('token', SECRET), queue: 'tokens' },
    order: { job: new Order('order'), queue: site.name, after: ['token'] },
  });
  await site.work('tokens', rotated);
  await waitFor('the second job', async () => (await site.main.queue.size(site.name)) === 1);
  await outlastGrace(site, site.main);
  await site.drain(rotated);
  expect(site.ran).toEqual(['charge', SECRET]);
});

test('a worker that can decrypt a failure, but not the secret in it, stores that secret nowhere', async () => {
  const site = await shop(withKey, { failedJobs: { maxAgeSeconds: 365 * DAY } });
  const [rotated, last] = [site.process(keyed(NEW_KEY, KEY)), site.process(keyed(NEW_KEY))];
  site.code = (steps) => site.charge(steps).then(throwing(new Error(`${SECRET} was declined.`)));
  const job = await site.push({}, new Order('order', SECRET));
  await rotated.worker({ queues: [site.name] }).processNext(0.001);
  await site.drain(last);
  expect((await job.status()).error.name).toBe('MissingEncryptionKeyException');
  site.clock.ms += 376 * DAY * 1_000;
  await outlastGrace(site, last);
  const { failure } = await site.admin.failed.find(job.id);
  expect(JSON.stringify([failure, await job.status()])).not.toContain(SECRET);
});

test('a job without undos or children fails after its grace, and a retry continues it', async () => {
  const site = await shop(withKey);
  const job = await site.begin(async (steps) => [
    await site.step(steps, 'first'),
    (await steps.waitFor('go')).data,
  ]);
  await job.signal('go', SECRET);
  const before = await pagesOf(site, job);
  await outlastGrace(site, site.process(NO_KEY));
  expect(await job.status()).toMatchObject({
    state: 'failed',
    error: { name: 'MissingEncryptionKeyException' },
  });
  expect(await pagesOf(site, job)).toEqual(before);
  await site.repair(job);
  expect([await job.result(), site.ran]).toEqual([['first', SECRET], ['first']]);
});

test('a worker without a key does not start a job with steps that has no sensitive argument', async () => {
  class NoSecrets {
    constructor(readonly label: string) {}
  }
  Job({ args: ['label'], steps: true })(NoSecrets);
  const site = await shop(() => ({ ...withKey(), jobs: [NoSecrets] }));
  site.code = (steps) => site.step(steps, 'first');
  const job = await site.push({}, new NoSecrets('a'));
  await site.drain(site.process(NO_KEY));
  expect(site.ran).toEqual([]);
  await site.pass(60);
  expect(await job.result()).toBe('first');
});

test('a job whose key never returns ends after its deadline, and owes its undos', async () => {
  const site = await shop(withKey, { failedJobs: { maxAgeSeconds: 365 * DAY } });
  const job = await site.begin(async (steps) => (await site.charge(steps), steps.waitFor('go')));
  await job.signal('go');
  const other = site.process(NO_KEY);
  for (const days of [367, 8]) {
    site.clock.ms += days * DAY * 1_000;
    await outlastGrace(site, other);
  }
  expect([await site.stateOf(job), await site.owed(), site.ran]).toEqual(['failed', ['charge'], ['charge']]);
  await site.admin.steps.retryUndos(job.id);
  await site.drain();
  expect(site.ran).toEqual(['charge', 'undo charge']);
});

test('the undos of a failed or cancelled job wait for the key', async () => {
  for (const isCancelled of [false, true]) {
    const site = await shop(withKey);
    const other = site.process(NO_KEY);
    const job = await site.begin(async (steps) => {
      await site.charge(steps);
      await steps.waitFor('go');
      throw new RangeError('Out of stock.');
    });
    if (isCancelled) await other.queue.job(job.id).cancel();
    else await job.signal('go').then(() => site.main.worker({ queues: [site.name] }).processNext(0.001));
    await outlastGrace(site, other);
    expect([site.ran, await site.owed()]).toEqual([['charge'], []]);
    await site.pass(60);
    expect(site.ran).toEqual(['charge', 'undo charge']);
    expect(await job.status()).toMatchObject(
      isCancelled ? { state: 'cancelled' } : { state: 'failed', error: { name: 'RangeError' } },
    );
  }
});

test('a process without the key ends a cancelled job that has nothing to undo', async () => {
  const site = await shop(withKey);
  const other = site.process(NO_KEY);
  const job = await site.begin((steps) =>
    steps.job('child', new LabelledJob('child'), { queue: 'children' }),
  );
  await other.queue.job(job.id).cancel();
  await site.drain(other);
  expect(await site.main.queue.counts(site.name)).toMatchObject({ ready: 0, delayed: 0, failed: 0 });
  expect([
    await site.stateOf(job),
    await site.admin.steps.count(site.name),
    await pagesOf(site, job),
  ]).toEqual(['cancelled', 0, []]);
});

describe('a value with a key that the worker lacks so far', () => {
  test('does not lose the race that its signal has won', async () => {
    const site = await shop(withKey);
    const rotated = site.process(keyed(NEW_KEY, KEY));
    const job = await site.begin((steps) =>
      Promise.race([steps.waitFor('go'), steps.sleep('timeout', { seconds: 5 })]),
    );
    await rotated.queue.job(job.id).signal('go', SECRET);
    await site.pass(10);
    expect((await job.steps()).signals).toHaveLength(1);
    site.clock.ms += 60_000;
    await site.drain(rotated);
    expect(await rotated.queue.job(job.id).result()).toEqual({ name: 'go', data: SECRET });
  });

  test.each(['returns', 'throws'])('postpones the parent of a child that %s', async (how) => {
    const site = await shop(withKey);
    const rotated = site.process(keyed(NEW_KEY, KEY));
    site.plain = how === 'returns' ? () => SECRET : throwing(new Error(SECRET));
    const job = await site.begin(async (steps) => {
      const child = steps.job('child', new LabelledJob('child', SECRET), { queue: 'children' });
      site.ran.push(await child.catch(({ cause }) => cause.message));
    });
    await site.work('children', rotated);
    await site.drain();
    expect([site.ran, await site.stateOf(job)]).toEqual([[], 'waiting']);
    site.clock.ms += 60_000;
    await site.drain(rotated);
    expect(site.ran).toEqual([SECRET]);
  });
});

test("a signal with data needs the job's key, and one without data does not", async () => {
  const site = await manualSite(withKey);
  site.code = (steps) => steps.waitFor('go');
  const job = await site.push();
  for (const options of [NO_KEY, keyed(NEW_KEY)]) {
    const signalling = site.process(options).queue.job(job.id).signal('go', SECRET);
    await expect(signalling).rejects.toMatchObject({ code: 'MISSING_ENCRYPTION_KEY' });
  }
  expect(await site.process(NO_KEY).queue.job(job.id).signal('go')).toBe(true);
  await site.drain();
  expect(await job.result()).toEqual({ name: 'go' });
});

test('a job that began without a key continues with one, and encrypts its later steps', async () => {
  const site = await manualSite();
  const job = await site.begin(async (steps) => {
    const first = await steps.run('first', () => 'earlier', { sensitive: true });
    const { data } = await steps.waitFor('go');
    const second = await steps.run('second', () => SECRET);
    await steps.sleep('nap', { seconds: 5 });
    site.ran.push(first, data, second);
  });
  await job.signal('go', 'plain');
  const upgraded = site.process(keyed(KEY));
  await site.drain(upgraded);
  expect((await pagesOf(site, job)).join()).not.toContain(SECRET);
  await site.pass(10);
  expect(site.ran).toEqual([]);
  site.clock.ms += 60_000;
  await site.drain(upgraded);
  expect(site.ran).toEqual(['earlier', 'plain', SECRET]);
});

test('the timeline shows values with the key and [encrypted] without it, also after the job has ended', async () => {
  const site = await manualSite(withKey);
  const job = await site.begin(async (steps) => {
    await steps.run('shown', () => ({ id: 7 }));
    await steps.run('hidden', () => SECRET, { sensitive: true });
    await steps.sleep('nap', { seconds: 5 });
  });
  const valuesIn = async ({ queue }) => (await queue.job(job.id).steps()).steps.map(({ value }) => value);
  for (const seconds of [0, 10]) {
    await site.pass(seconds);
    expect(await valuesIn(site.main)).toEqual([{ id: 7 }, '[redacted]', undefined]);
    expect(await valuesIn(site.process(NO_KEY))).toEqual(['[encrypted]', '[redacted]', undefined]);
  }
});

test('a step that a deploy marks as sensitive is hidden in the encrypted timeline too', async () => {
  const site = await manualSite(withKey);
  const code = (sensitive) => async (steps) => {
    const token = await steps.run('token', () => SECRET, { sensitive });
    await steps.run('url', () => `/login?${token}`);
    await steps.waitFor('go');
    await steps.waitFor('end');
  };
  const job = await site.begin(code(false));
  site.code = code(true);
  await job.signal('go');
  await site.drain();
  expect((await job.steps()).steps.slice(0, 2).map(({ value }) => value)).toEqual([
    '[redacted]',
    '/login?[redacted]',
  ]);
  expect((await pagesOf(site, job)).join()).not.toContain(SECRET);
});

test('a changed journal fails its job, which then owes its undos', async () => {
  const site = await shop(withKey);
  const job = await site.begin(async (steps) => (await site.charge(steps), steps.waitFor('go')));
  const store = site.servers.state.stateStore();
  const { records } = await store.read(
    'steps-page',
    [0, 1, 2].map((index) => `${job.id}:${index}`),
  );
  for (const { name, version, value } of records)
    await store.write([
      { kind: 'steps-page', name, ifVersion: version, put: { version, value: tampered(value) } },
    ]);
  await job.signal('go');
  await site.passEach(60, 15);
  expect(await job.status()).toMatchObject({ state: 'failed', error: { name: 'DecryptionFailedException' } });
  expect([site.ran, await site.owed()]).toEqual([['charge'], ['charge']]);
});

test('storing the same cursor again is no progress, so the crash limit still ends a job', async () => {
  const site = await shop(withKey);
  site.code = (steps) => steps.run('pages', async ({ checkpoint }) => (await checkpoint(1), site.crash()));
  const job = await site.push();
  expect(await site.survive()).toBeLessThan(10);
  expect(await job.status()).toMatchObject({
    state: 'failed',
    error: { name: 'MaxAttemptsExceededException' },
  });
});

test('a write of the journal whose reply is lost is repeated without running the step again', async () => {
  const site = await shop(withKey);
  let isLost = false;
  const intercept = async (name, send, args) => {
    const reply = await send();
    if (isLost || name !== 'state.write' || !JSON.stringify(args).includes('steps-page')) return reply;
    isLost = true;
    return reply.map(() => ({ status: 'unknown', error: new OutcomeUnknown('The reply was lost.') }));
  };
  site.code = (steps) => steps.run('first', site.note('first'));
  const job = await site.push();
  await site.drain(site.process({ intercept }));
  expect([isLost, await site.stateOf(job), site.ran]).toEqual([true, 'succeeded', ['first']]);
});
