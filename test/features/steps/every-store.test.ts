import { setTimeout as delay } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { FailJobException, type StepContext, StepFailedException } from '../../../lib/index.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';
import { migrateSqlQueue } from '../../../lib/sql.js';
import { testBackendContext } from '../../../lib/testing.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import type { Servers } from '../../support/feature-fixture.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { newVhost } from '../../support/rabbitmq/servers.js';
import { isTested } from '../../support/servers.js';
import { openBackend, openOrm, temporaryFile } from '../../support/sql/files.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order, ShortLease, Site, throwing, Timed } from './support.js';

const NAP = { seconds: 0.05 };
const RELEASE = { tags: ['release'] };
type Tags = Partial<typeof RELEASE>;

function waiting(servers: Servers, logic: Tags): void {
  it('runs no catch for a sleep, and its finally once', async () => {
    const site = new Site(servers);
    const job = await site.run(async (steps) => {
      try {
        await steps.sleep('nap', NAP);
        site.ran.push('woke');
      } catch {
        site.ran.push('catch');
      } finally {
        site.ran.push('finally');
      }
    });
    await job.result();
    expect(site.ran).toEqual(['woke', 'finally']);
  });

  it('keeps early signals in order, and counts a key once', async () => {
    const site = new Site(servers);
    site.code = async (steps) => {
      const next = async (name: string) => (await steps.waitFor(name, { signals: ['n'] })).data;
      return [await next('a'), await next('b'), await next('c')];
    };
    const job = await site.push();
    for (const n of [1, 1, 2]) await job.signal('n', n, { key: `key ${n}` });
    site.start();
    await site.parked();
    for (const n of [1, 3]) await job.signal('n', n, { key: `key ${n}` });
    expect(await job.result()).toEqual([1, 2, 3]);
    expect(await job.signal('n')).toBe(false);
  });

  it('leaves a signal after a timeout to the next wait', logic, async () => {
    const site = new Site(servers);
    const timedOut = deferred();
    const job = await site.run(async (steps) => {
      const first = await steps.waitFor('first', { signals: ['go'], timeoutSeconds: 0.05 });
      timedOut.resolve();
      return [first, await steps.waitFor('go')];
    });
    await timedOut.promise.then(() => site.parked());
    await job.signal('go', new Date(5));
    expect(await job.result()).toEqual([null, { name: 'go', data: new Date(5) }]);
  });

  it('does not count a sleep towards the timeout', RELEASE, async () => {
    const site = new Site(servers);
    const job = await site.run(
      (steps) => steps.sleep('nap', { seconds: 5 }).then(() => 'ok'),
      {},
      new Timed(''),
    );
    expect(await job.result()).toBe('ok');
  });

  it('holds its key while it waits, and until it has undone its steps', async () => {
    const site = new Site(servers);
    const { queue } = site.main;
    const options = { queue: site.name, uniqueKey: 'k' };
    const job = await site.run(
      (steps, label) => site.undoable(steps, label).then(() => steps.waitFor('go')),
      options,
    );
    await site.parked();
    expect(await queue.push(new Order('dropped'), options)).toBeNull();
    expect(await queue.push(new Order('joined'), { ...options, onDuplicate: 'join' })).toBe(job.id);
    expect((await queue.find('k', { queue: site.name }))?.id).toBe(job.id);
    const next = await site.push({ ...options, onDuplicate: 'replace' }, new Order('next'));
    await (await queue.find('k', { queue: site.name }))?.signal('go');
    await next.result();
    expect(site.ran).toEqual(['order', 'undo order', 'next']);
  });
}

function replaying(servers: Servers, logic: Tags): void {
  it('replays by name after a deploy', logic, async () => {
    const site = new Site(servers);
    const job = await site.run(async (steps) => {
      for (const name of 'AB') await steps.run(name, site.note(name));
      await steps.sleep('nap', NAP);
      site.code = async (deployed) => {
        const run = (name: string) => deployed.run(name, site.note(`new ${name}`));
        const values = [await run('B'), await run('X'), await run('A')];
        await deployed.sleep('nap', { seconds: 3_600 });
        return [...values, await run('C')];
      };
      await steps.sleep('deploy', NAP);
    });
    expect(await job.result()).toEqual(['B', 'new X', 'A', 'new C']);
    expect(site.ran).toEqual(['A', 'B', 'new X', 'new C']);
  });

  it('stores all steps of Promise.all before it parks', logic, async () => {
    const site = new Site(servers);
    const job = await site.run((steps) =>
      Promise.all([
        ...[10, 200].map((ms) => steps.run(`${ms}`, () => delay(ms).then(site.note(`${ms}`)))),
        Promise.race([steps.sleep('nap', { seconds: 3_600 }), steps.waitFor('go')]),
      ]),
    );
    await site.parked();
    expect((await job.steps())?.steps.flatMap(({ value }) => value ?? [])).toEqual(['10', '200']);
    await job.signal('go');
    await job.result();
    expect(site.ran).toEqual(['10', '200']);
  });

  it('keeps the winner of Promise.race', logic, async () => {
    const site = new Site(servers);
    const decided = deferred<string>();
    const job = await site.run(async (steps) => {
      const b = async () => await (async () => await steps.run('B', () => 'B'))();
      site.ran.push(await Promise.race([steps.run('A', () => decided.promise), b()]));
      decided.resolve('A');
      await steps.waitFor('go');
    });
    await site.parked().then(() => job.signal('go'));
    await job.result();
    expect(site.ran).toEqual(['B', 'B']);
  });

  it('shows the first run and a replay the same values and errors', async () => {
    class Declined extends Error {
      readonly status = 402;
    }
    const site = new Site(servers);
    const seen: unknown[] = [];
    const job = await site.run(async (steps) => {
      const value = await steps.run('value', () => ({ at: new Date(7), list: [1n], text: 's3cret\0é' }));
      const error = await steps.run('error', throwing(new Declined('No s3cret.'))).catch((each) => each);
      seen.push([structuredClone(value), error.constructor, error.cause.constructor, { ...error.cause }]);
      value.list.push(2n);
      await steps.waitFor('go');
    });
    await site.parked();
    expect(JSON.stringify([await job.steps(), site.main.lines])).not.toContain('s3cret');
    await job.signal('go');
    await job.result();
    const cause = { name: 'Declined', message: 'No s3cret.', status: 402 };
    const expected = [{ at: new Date(7), list: [1n], text: 's3cret\0é' }, StepFailedException, Error, cause];
    expect(seen).toEqual([expected, expected]);
  });

  it('transfers no more for the last of 1,000 steps than for the first', RELEASE, async () => {
    const sizes: number[] = [];
    let size = 0;
    const site = new Site(servers, () => ({
      async intercept(name, call, args) {
        const result = await call();
        if (name.startsWith('state.')) size += JSON.stringify([args, result]).length;
        return result;
      },
    }));
    const job = await site.run(async (steps) => {
      for (let index = 0; index < 1_000; index += 1) {
        size = 0;
        await steps.run(`step-${index}`, () => index);
        sizes.push(size);
      }
    });
    await job.result();
    const median = (from: number) => sizes.slice(from, from + 100).sort((a, b) => a - b)[50] as number;
    expect(median(900)).toBeLessThan(2 * median(0));
  });
}

function failing(servers: Servers, logic: Tags): void {
  it('fails permanently before a name runs twice', logic, async () => {
    const site = new Site(servers);
    const job = await site.run(
      async (steps) => {
        for (const item of 'ab') await steps.run('send', site.note(item)).catch(site.note('caught'));
      },
      { maxAttempts: 3 },
    );
    await expect(job.result()).rejects.toMatchObject({ code: 'JOB_FAILED' });
    expect(await job.status()).toMatchObject({ attempts: 1, error: { name: 'InvalidStepException' } });
    expect(site.ran).toEqual(['a']);
  });

  it('counts the attempts of each step', async () => {
    const site = new Site(servers);
    const keys = new Set<string>();
    const flaky = (name: string) => (step: StepContext) => {
      site.ran.push(name + step.attempt);
      keys.add(step.idempotencyKey);
      if (step.attempt < 3) throw new Error('Not yet.');
    };
    const job = await site.run(
      async (steps) => {
        for (const name of 'AB') await steps.run(name, flaky(name));
      },
      { maxAttempts: 3, backoff: 0.01 },
    );
    await job.result();
    expect([site.ran.join(), keys.size]).toEqual(['A1,A2,A3,B1,B2,B3', 2]);
  });

  it('retries the undo of a cancelled job', async () => {
    const site = new Site(servers);
    const { steps: admin } = site.main.admin;
    let undo: () => unknown = throwing(new Error('Down.'));
    const job = await site.run((steps) => steps.run('A', () => 1, { undo }).then(() => steps.waitFor('go')));
    await site.parked().then(() => job.cancel());
    await waitFor('its end', async () => !(await job.steps()).isUndoing);
    undo = site.note('undone');
    expect(await admin.retryUndos(job.id)).toBe('retried');
    await waitFor('no debt', async () => !(await job.steps()).isUndoing && site.ran.length === 1);
    expect((await admin.owing()).jobs.map(({ id }) => id)).not.toContain(job.id);
  });

  it('undoes in reverse order', logic, async () => {
    const site = new Site(servers);
    const job = await site.run(
      async (steps) => {
        for (const name of 'AB') await site.undoable(steps, name);
        await steps.run('C', throwing(new FailJobException('No.')), { undo: site.note('undo C') });
      },
      { maxAttempts: 3 },
    );
    await expect(job.result()).rejects.toThrow('No.');
    expect(site.ran).toEqual(['A', 'B', 'undo B', 'undo A']);
  });

  it('awaits children at concurrency 1, and cancels them with their parent', async () => {
    const site = new Site(servers);
    const here = { queue: site.name };
    const outcomes: unknown[] = [];
    const job = await site.run(async (steps, label) => {
      if (label === 'fails') throw new RangeError('No.');
      if (label !== 'order') return site.undoable(steps, label).then(() => steps.waitFor('never'));
      outcomes[0] = await steps.job('plain', new LabelledJob('result'), here);
      for (const [index, name] of ['fails', 'first', 'second'].entries())
        outcomes[index + 1] = await steps.job(name, new Order(name), here).catch(({ cause }) => cause.name);
      return undefined;
    });
    const waitingChild = async (name: string) => {
      await eventually(name, () => site.ran.includes(name)).then(() => site.parked(2));
      return site.main.queue.job((await job.steps())?.waitingFor[0]?.childId as string);
    };
    await (await waitingChild('first')).cancel();
    const second = await waitingChild('second');
    await job.cancel();
    await expect(second.result()).rejects.toMatchObject({ code: 'JOB_CANCELLED' });
    await eventually('the undos', () => site.ran.includes('undo second') && site.ran.includes('undo first'));
    expect(outcomes).toEqual(['result', 'RangeError', 'JobCancelledException']);
  });
}

function freezing(servers: Servers, logic: Tags): void {
  it.for(['parked', 'finished'])('stops a frozen worker whose job has %s elsewhere', logic, async (end) => {
    const site = new Site(servers);
    const [frozen, thawed] = [deferred(), deferred<string>()];
    let calls = 0;
    site.code = async (steps) => {
      const value = await steps.run('A', () =>
        (calls += 1) > 1 ? 'stored' : (frozen.resolve(), thawed.promise),
      );
      site.ran.push(value);
      await steps.run('B', site.note('B'));
      if (end === 'parked') await steps.waitFor('go');
    };
    const slow = site.process({ intercept: (_, call) => (calls > 0 ? thawed.promise.then(call) : call()) });
    const job = await site.push({}, new ShortLease(''));
    const delivery = slow.worker({ queues: [site.name] }).processNext(20);
    await frozen.promise;
    site.start();
    await waitFor('the other worker', () => site.main.disposed > 0 && site.ran.includes('B'));
    await (end === 'parked' ? site.parked() : job.result());
    thawed.resolve('late');
    await delivery;
    expect(site.ran).toEqual(['stored', 'B']);
    expect((await job.steps())?.steps[0]).toMatchObject({ name: 'A', value: 'stored' });
  });
}

describeOnEachSite('durable steps', (servers, backend) => {
  const logic = backend === 'memory' ? {} : RELEASE;
  for (const cases of [waiting, replaying, failing]) cases(servers, logic);
  // RabbitMQ redelivers only when a connection closes.
  if (backend !== 'rabbitmq') freezing(servers, RELEASE);
});

it.runIf(isTested('rabbitmq'))(
  "deletes the steps of the jobs that RabbitMQ's retention has deleted",
  RELEASE,
  async () => {
    const vhost = await newVhost();
    const jobs = await rabbitmq({ url: vhost.url.href, failedJobs: { maxCount: 1 } })(testBackendContext());
    const file = await temporaryFile();
    await migrateSqlQueue({ driver: 'sqlite', file });
    const state = await openBackend({ orm: await openOrm(file) });
    onTestFinished(() => jobs.close().then(() => vhost.remove()));
    const site = new Site({ jobs, state }, () => ({ history: { maxAgeSeconds: 1 } }));
    const first = await site.run(throwing(new Error('No.')));
    const second = await site.push();
    await waitFor('the deletion', async () => (await first.steps()) === null);
    expect(await second.steps()).not.toBeNull();
  },
);
