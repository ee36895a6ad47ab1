// @module-tag no-server
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { DeferJobException, FailJobException, Job, type JobSteps } from '../../../lib/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { type Code, DAY, manualSite, Order, throwing, Timed, Yearly } from './support.js';

const NO = throwing(new FailJobException('No.'));
const nothing = () => undefined;

describe('waits', () => {
  it('outlasts the timeout, the expiry and the usual retention of a status and a key', async () => {
    const site = await manualSite();
    const code: Code = (steps, label) => steps.sleep('nap', { seconds: Number(label) });
    const timed = await site.begin(code, { expiresInSeconds: 1 }, new Timed('5'));
    const long = await site.begin(code, { uniqueKey: 'k' }, new Yearly(`${300 * DAY}`));
    await site.pass(5);
    expect(await timed.status()).toMatchObject({ state: 'succeeded', attempts: 1 });
    await site.pass(299 * DAY);
    expect(await (await site.main.queue.find('k', { queue: site.name }))?.status()).toMatchObject({
      state: 'waiting',
    });
    await site.pass(DAY);
    expect(await long.status()).toMatchObject({ state: 'succeeded' });
  });

  it.for([
    [59, [{ name: 'a' }, { name: 'b' }]],
    [61, [null, 'slept']],
  ] as const)('goes by the time of a signal at %s while no worker ran', async ([seconds, expected]) => {
    const site = await manualSite();
    const job = await site.begin((steps) =>
      Promise.all([
        steps.waitFor('a', { timeoutSeconds: 60 }),
        Promise.race([steps.sleep('nap', { seconds: 60 }).then(() => 'slept'), steps.waitFor('b')]),
      ]),
    );
    site.clock.ms += seconds * 1_000;
    await Promise.all([job.signal('a'), job.signal('b')]);
    await site.pass(DAY);
    expect(await job.result()).toEqual(expected);
  });

  it('takes a signal while another step runs, and shows that step', async () => {
    const site = await manualSite();
    const gate = deferred();
    const job = await site.run((steps) =>
      Promise.all([
        steps.run('slow', () => gate.promise),
        steps.waitFor('go').then(() => gate.resolve()),
      ]).then(nothing),
    );
    await waitFor('a running step', async () =>
      (await job.steps())?.steps.some(({ state }) => state === 'running'),
    );
    await job.signal('go');
    await job.result();
    expect(site.main.opened).toBe(1);
  });

  it('continues a handler that was busy outside its steps when it parked', async () => {
    const site = await manualSite();
    const job = await site.run(async (steps) => {
      const reply = steps.waitFor('reply');
      await delay(20);
      await steps.run('ask', () => job.signal('reply', 1));
      return (await reply).data;
    });
    expect(await job.result()).toBe(1);
  });

  it('spends no attempt on a deferral, and keeps the progress', async () => {
    const site = await manualSite();
    const job = await site.begin((steps, _, delivery) =>
      steps.run('call', async ({ attempt }) => {
        if (site.ran.push('call') > 1) return attempt;
        await delivery.progress(50);
        throw new DeferJobException(60);
      }),
    );
    await site.pass(60);
    expect(await job.status()).toMatchObject({ result: 1, progress: 50 });
  });
});

describe('failures', () => {
  it('retries from the failed step with its cursor and a new deadline, and keeps a failure that was handled', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      await steps
        .run('card', () => (site.ran.push('card'), NO()))
        .catch(() => steps.run('cash', site.note('cash')));
      try {
        await steps.run('ship', ({ cursor, checkpoint }) => cursor ?? checkpoint(7).then(NO));
      } finally {
        await steps.run('log', site.note('log'));
      }
      await steps.sleep('nap', { seconds: 25 * DAY });
    });
    await site.pass(50 * DAY);
    expect(await site.main.admin.failed.retry(job.id)).toBe('retried');
    await site.drain().then(() => site.pass(25 * DAY));
    expect([(await job.status())?.state, site.ran]).toEqual(['succeeded', ['card', 'cash', 'log']]);
  });

  it('starts afresh with new idempotency keys after an undo', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      await steps.run('A', ({ idempotencyKey }) => site.ran.push(idempotencyKey), { undo: nothing });
      await steps.run('B', site.ran.length === 1 ? NO : nothing);
    });
    await site.main.admin.failed.retryAll();
    await site.drain();
    expect([(await job.status())?.state, new Set(site.ran).size]).toEqual(['succeeded', 2]);
  });

  it('resumes only the children that did not succeed in a retry', async () => {
    const site = await manualSite();
    let isBroken = true;
    const job = await site.begin((steps, label) => {
      if (label === 'order')
        return Promise.all(
          ['a', 'b', 'c'].map((name) => steps.job(name, new Order(name), { queue: site.name })),
        );
      site.ran.push(label);
      return !isBroken || label === 'a' ? label : label === 'b' ? NO() : steps.waitFor('never');
    });
    isBroken = false;
    await site.main.admin.failed.retry(job.id);
    await site.drain();
    expect([await job.result(), site.ran.join('')]).toEqual([['a', 'b', 'c'], 'abcbc']);
  });

  it('undoes at the deadline, and goes on after an undo has used its attempts', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      await site.undoable(steps, 'A');
      await steps.run('B', nothing, { maxAttempts: 2, backoff: 60, undo: throwing(new Error('Down.')) });
      await steps.waitFor('never');
    });
    await site.pass(366 * DAY);
    expect(await job.steps()).toMatchObject({
      isUndoing: true,
      waitingFor: [{ name: 'B', type: 'undo', attempts: 1 }],
    });
    await site.pass(60);
    expect(await job.status()).toMatchObject({ state: 'failed', error: { name: 'StepsDeadlineException' } });
    expect([site.ran, site.main.logged('job.undo-failed').length]).toEqual([['A', 'undo A'], 1]);
  });

  it('retries an error outside the steps, and then undoes', async () => {
    const site = await manualSite();
    const job = await site.begin(
      (steps) =>
        site
          .undoable(steps, 'A')
          .then(site.note('outside'))
          .then(throwing(new RangeError('No.'))),
      { maxAttempts: 2 },
    );
    expect(site.ran).toEqual(['A', 'outside', 'outside', 'undo A']);
    expect(await job.status()).toMatchObject({ state: 'failed', error: { name: 'RangeError' } });
  });

  it.for(['in a step', 'after the last step', 'in a backoff'])(
    'undoes after a cancellation %s',
    async (when) => {
      const site = await manualSite();
      const other = site.process();
      const job = await site.begin(
        async (steps, _, { id }) => {
          await site.undoable(steps, 'A');
          if (when === 'in a backoff') throw new Error('Later.');
          if (when === 'after the last step') return other.queue.job(id).cancel();
          await steps.run('B', () => site.main.queue.job(id).cancel(), { undo: site.note('undo B') });
          return steps.run('C', site.note('C'));
        },
        { maxAttempts: 2, backoff: 3_600 },
      );
      await job.cancel().then(() => site.drain());
      const expected = when === 'in a step' ? ['A', 'undo B', 'undo A'] : ['A', 'undo A'];
      expect(site.ran).toEqual(expected);
      await site.pass(3_600);
      expect([site.ran, await site.main.admin.history.counts(site.name)]).toMatchObject([
        expected,
        { cancelled: 1 },
      ]);
    },
  );
});

describe('limits', () => {
  it.for<[string, (steps: JobSteps) => unknown]>([
    ['an empty name', (steps) => steps.run('', nothing)],
    ['a huge name', (steps) => steps.run('x'.repeat(1e7), nothing)],
    ['an unknown option', (steps) => steps.run('a', nothing, { retries: 1 } as never)],
    ['a sleep without a time', (steps) => steps.sleep('a', {} as never)],
    ['a sleep past the deadline', (steps) => steps.sleep('a', { seconds: 367 * DAY })],
    ['a step in a step', (steps) => steps.run('a', () => delay(1).then(() => steps.waitFor('b')))],
    ['a large cursor', (steps) => steps.run('a', ({ checkpoint }) => checkpoint('x'.repeat(2_000)))],
    ['a child with a key', (steps) => steps.job('a', Object.assign(new Order(''), { uniqueKey: () => 'k' }))],
    [
      '1,001 steps',
      (steps) => Promise.all(Array.from({ length: 1_001 }, (_, n) => steps.run(`${n}`, nothing))),
    ],
  ])('fails at once for %s', async ([, code]) => {
    const job = await (await manualSite()).begin(code, { maxAttempts: 3 });
    expect(await job.status()).toMatchObject({
      state: 'failed',
      attempts: 1,
      error: { name: 'InvalidStepException' },
    });
  });

  it('does not repeat a step whose value is too large', async () => {
    const site = await manualSite();
    const job = await site.begin((steps) => steps.run('a', () => 'x'.repeat(300_000)), { maxAttempts: 3 });
    expect((await job.steps())?.steps).toMatchObject([
      { attempts: 1, error: { name: 'UnserializableResultException' } },
    ]);
  });

  it('rejects signals, jobs and deadlines that are past the limits', async () => {
    const site = await manualSite();
    const invalid = { code: 'INVALID_QUEUE_ARGUMENT' };
    const job = await site.push();
    await expect(job.signal('a', 'x'.repeat(5_000))).rejects.toMatchObject(invalid);
    await Promise.all(Array.from({ length: 100 }, () => job.signal('a', 'x'.repeat(4_000))));
    await expect(job.signal('a')).rejects.toMatchObject(invalid);
    await expect((await site.push({ track: true }, new LabelledJob(''))).signal('a')).rejects.toMatchObject(
      invalid,
    );
    await expect(site.main.queue.job('unknown').signal('a')).rejects.toMatchObject({ code: 'UNKNOWN_JOB' });
    await expect(site.push({}, new Order('x'.repeat(300_000)))).rejects.toMatchObject({
      code: 'UNSERIALIZABLE_JOB',
    });
    expect(() => Job({ steps: { deadlineSeconds: 400 * DAY } })(class Long extends LabelledJob {})).toThrow(
      'deadlineSeconds',
    );
  });

  it('deletes the exact values when a job ends or is forgotten', async () => {
    const names = new Map<string, string>();
    const site = await manualSite(() => ({
      intercept(name, call, [writes]) {
        if (name === 'state.write')
          for (const write of writes as never[]) names.set(write['name'], write['kind']);
        return call();
      },
    }));
    const stored = async () =>
      JSON.stringify(
        await Promise.all([...names].map(([name, kind]) => site.main.connection.state('').read(kind, name))),
      );
    for (const end of ['succeed', 'cancel', 'fail']) {
      const job = await site.begin(async (steps) => {
        await steps.run('A', () => 's3cret');
        await steps.waitFor('go').then(end === 'fail' ? NO : nothing);
      });
      expect(await stored()).toContain('s3cret');
      await (end === 'cancel' ? job.cancel() : job.signal('go', 's3cret').then(() => site.drain()));
      await site.main.admin.failed.flush();
      expect(await stored()).not.toContain('s3cret');
    }
  });
});
