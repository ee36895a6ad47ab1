// @module-tag no-server
// `signal()` returns false for a signal that comes too late for its wait, and the job sees any other one.
import { describe, expect, it } from 'vitest';
import { FailJobException } from '../../../lib/index.js';
import { deferred } from '../../support/eventually.js';
import { firedBy } from '../../support/feature-fixture.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { BROKER, type Code, DAY, manualSite, throwing } from './support.js';

const MINUTE = { seconds: 60 };
const NO = throwing(new FailJobException('No.'));

/** Each waits a minute for the signal `yes`. */
const TIMED = Object.entries<Code>({
  'a timeout': (steps) => steps.waitFor('yes', { timeoutSeconds: 60 }),
  'a timeout of several names': (steps) => steps.waitFor('a', { signals: ['no', 'yes'], timeoutSeconds: 60 }),
  'a race with a sleep': (steps) => Promise.race([steps.waitFor('yes'), steps.sleep('nap', MINUTE)]),
  'a race of chained promises': (steps) =>
    Promise.race([steps.sleep('nap', MINUTE).then(() => null), steps.waitFor('yes').then((each) => each)]),
  'a race with a timeout': (steps) =>
    Promise.any([steps.waitFor('yes'), steps.waitFor('no', { timeoutSeconds: 60 })]),
});

/** Goes on for a day after the wait, and returns whether the wait has given it a signal. */
const seeing =
  (wait: Code): Code =>
  async (steps, ...rest) => {
    const signal = await wait(steps, ...rest);
    await steps.sleep('afterwards', { seconds: DAY });
    return Boolean(signal);
  };

async function outcomeOf(site, job) {
  await site.drain();
  for (let hours = 0; hours < 96 && (await job.status()).state === 'waiting'; hours += 12)
    await site.pass(DAY / 2);
  return (await job.status()).result;
}

describe.for(TIMED)('after %s', ([, wait]) => {
  it.for([
    ['in time', 59, false, true],
    ['late, while no worker runs', 60, false, false],
    ['late, when the job has gone on', 60, true, false],
  ] as const)('the reply is true to a signal that is %s', async ([, seconds, hasWorker, expected]) => {
    const site = await manualSite();
    const job = await site.begin(seeing(wait));
    site.clock.ms += seconds * 1_000;
    if (hasWorker) await site.drain();
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([expected, expected]);
  });

  it('the reply is true, whenever a slow signal lands in the replay', async () => {
    for (let requests = 0, isInReplay = true; isInReplay; requests += 1) {
      const site = await manualSite(undefined, BROKER);
      const job = await site.begin((steps, ...rest) =>
        Promise.all([seeing(wait)(steps, ...rest), steps.waitFor('other')]).then(([hasSeen]) => hasSeen),
      );
      await job.signal('other');
      const [read, released, landed] = [deferred(), deferred(), deferred()];
      const slow = site.process({
        async intercept(name, send) {
          if (name !== 'state.write') return send();
          read.resolve();
          await released.promise;
          return send().finally(landed.resolve);
        },
      });
      const signalling = slow.queue.job(job.id).signal('yes');
      await read.promise;
      site.clock.ms += 60_000;
      let made = 0;
      const worker = site.process({
        async intercept(_, send) {
          if (made++ === requests) await (released.resolve(), landed.promise);
          return send();
        },
      });
      await site.work(site.name, worker);
      isInReplay = made > requests;
      released.resolve();
      expect(await signalling, `before request ${requests}`).toBe(await outcomeOf(site, job));
    }
  });
});

describe('a wait in a race', () => {
  it('gets a signal that is accepted just before a running step wins', async () => {
    const site = await manualSite();
    let reply;
    const job = await site.begin(
      seeing((steps, _, { id }) =>
        Promise.race([
          steps.run('work', async () => void (reply = await site.main.queue.job(id).signal('yes'))),
          steps.waitFor('yes'),
        ]),
      ),
    );
    expect([reply, await outcomeOf(site, job)]).toEqual([true, true]);
  });

  it.for<[string, Code]>([
    ['a step', (steps) => steps.run('work', () => undefined)],
    ['a child', (steps) => steps.job('child', new LabelledJob(''), { queue: 'children' })],
    ['another signal', (steps) => steps.waitFor('no').then(() => undefined)],
  ])('rejects a signal after %s has won', async ([, rival]) => {
    const site = await manualSite();
    const job = await site.begin(
      seeing((steps, ...rest) => Promise.race([rival(steps, ...rest), steps.waitFor('yes')])),
    );
    await job.signal('no');
    await site.work('children').then(() => site.drain());
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([false, false]);
  });

  it.for<[string, Code]>([
    ['a child', (steps) => steps.job('child', new LabelledJob(''), { queue: 'children' })],
    ['a sleep in a helper', async (steps) => await steps.sleep('nap', MINUTE)],
  ])('gets a signal that is accepted before a worker has seen the end of %s', async ([, rival]) => {
    const site = await manualSite();
    const job = await site.begin(
      seeing((steps, ...rest) => Promise.race([rival(steps, ...rest), steps.waitFor('yes')])),
    );
    await site.work('children');
    site.clock.ms += 61_000;
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([true, true]);
  });

  it('leaves a signal to the next wait after it has lost', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      for (let round = 0; round < 3; round += 1) {
        const wait = steps.waitFor(`wait-${round}`, { signals: ['yes'] });
        if (await Promise.race([wait, steps.sleep(`nap-${round}`, MINUTE)])) return round;
      }
      return null;
    });
    await site.pass(60);
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([true, 1]);
  });

  it('leaves a signal to the next wait if a rival has an earlier one', async () => {
    const site = await manualSite();
    const sent = ['no', 'yes', 'yes', 'no'];
    const job = await site.begin(async (steps) => {
      const seen: string[] = [];
      for (const round of sent.keys()) {
        const waits = ['yes', 'no'].map((name) => steps.waitFor(`${name}-${round}`, { signals: [name] }));
        seen.push((await Promise.race(waits)).name);
      }
      return seen;
    });
    for (const name of sent) {
      site.clock.ms += 1;
      expect(await job.signal(name)).toBe(true);
    }
    expect(await outcomeOf(site, job)).toEqual(sent);
  });

  it.for<[string, (wait: Promise<unknown>, steps) => unknown]>([
    ['awaits it', async (wait) => await wait],
    ['races it again', (wait, steps) => Promise.race([wait, steps.sleep('again', { seconds: DAY })])],
  ])('is open again if the handler %s', async ([, use]) => {
    const site = await manualSite();
    const job = await site.begin(
      seeing(async (steps) => {
        const wait = steps.waitFor('yes');
        await Promise.race([wait, steps.sleep('nap', MINUTE)]);
        return use(wait, steps);
      }),
    );
    await site.pass(60);
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([true, true]);
  });

  it('stays open while the handler also listens to it', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      let hasSeen = false;
      const wait = steps.waitFor('yes');
      void wait.then(() => (hasSeen = true));
      await Promise.race([wait, steps.sleep('nap', MINUTE)]);
      await steps.sleep('afterwards', { seconds: DAY });
      return hasSeen;
    });
    await site.pass(60);
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([true, true]);
  });
});

describe('a name', () => {
  const reminding =
    (remind: () => unknown): Code =>
    async (steps) => {
      for (let round = 0; round < 3; round += 1) {
        if (await steps.waitFor(`wait-${round}`, { signals: ['yes'], timeoutSeconds: 60 })) return round;
        await steps.run(`remind-${round}`, remind);
      }
      return null;
    };

  it('stays open next to a step that is no rival', async () => {
    const site = await manualSite();
    const both: Code = (steps) => Promise.all([steps.waitFor('yes'), steps.sleep('nap', MINUTE)]);
    const job = await site.begin(seeing(both));
    await site.pass(60);
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([true, true]);
  });

  it('opens again with the next wait for it', async () => {
    const site = await manualSite();
    const job = await site.begin(reminding(() => undefined));
    await site.pass(60);
    expect([await job.signal('yes'), await outcomeOf(site, job)]).toEqual([true, 1]);
  });

  it('is accepted between two waits, if the second one begins soon', async () => {
    const site = await manualSite();
    const [reminded, asked] = [deferred(), deferred()];
    const job = await site.begin(reminding(() => (reminded.resolve(), asked.promise)));
    const passing = site.pass(60);
    await reminded.promise;
    const intercept = (_, send) => send().finally(() => setImmediate(asked.resolve));
    expect(await site.process({ intercept }).queue.job(job.id).signal('yes')).toBe(true);
    await passing;
    expect(await outcomeOf(site, job)).toBe(1);
  });

  it.for([
    ['before its job is woken', () => undefined],
    ['while its job is in the queue', (site) => firedBy(site.main.connection)],
  ] as const)('is accepted after a timeout and %s, if the next wait begins soon', async ([, wake]) => {
    const site = await manualSite();
    const job = await site.begin(reminding(() => undefined));
    site.clock.ms += 60_000;
    await wake(site);
    const asked = deferred();
    const intercept = (_, send) => send().finally(() => setImmediate(asked.resolve));
    const signalling = site.process({ intercept }).queue.job(job.id).signal('yes');
    await asked.promise;
    await site.drain();
    expect([await signalling, await outcomeOf(site, job)]).toEqual([true, 1]);
  });

  it.for([
    { when: 'during its last reminder', isAccepted: true },
    { when: 'after its timeout', isAccepted: false },
  ])('of one wait that outlasts the reminders gives a true reply $when', async ({ isAccepted }) => {
    const site = await manualSite();
    let reply: boolean | undefined;
    const send = async () => void (reply = await job.signal('yes'));
    const job = await site.begin(async (steps) => {
      const approval = steps.waitFor('yes', { timeoutSeconds: 120 });
      void approval.then(() => undefined);
      await Promise.race([approval, steps.sleep('first', MINUTE)]);
      await steps.run('remind', () => (isAccepted ? send() : undefined));
      return (await approval) !== null;
    });
    await site.pass(60);
    site.clock.ms += 60_000;
    if (!isAccepted) await send();
    expect([reply, await outcomeOf(site, job)]).toEqual([isAccepted, isAccepted]);
  });

  it('stays open past the timeout of a wait that has got its signal', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      const options = { signals: ['item', 'done'], timeoutSeconds: 60 };
      return [await steps.waitFor('first', options), await steps.waitFor('second', options)];
    });
    await job.signal('item');
    site.clock.ms += 61_000;
    expect(await job.signal('done')).toBe(true);
    expect(await outcomeOf(site, job)).toEqual([{ name: 'item' }, { name: 'done' }]);
  });

  it.for(['before', 'after'])(
    'is closed if its last wait times out %s a parallel wait gets a signal',
    async (order) => {
      const site = await manualSite();
      let reply: boolean | undefined;
      const job = await site.begin(async (steps) => {
        const signals = await Promise.all([
          steps.waitFor('first', { signals: ['yes'] }),
          steps.waitFor('last', { signals: ['yes'], timeoutSeconds: 60 }),
        ]);
        await steps.run('work', async () => void (reply = await job.signal('yes')));
        return signals;
      });
      if (order === 'before') await site.pass(60);
      expect(await job.signal('yes')).toBe(true);
      site.clock.ms += 60_000;
      expect([await outcomeOf(site, job), reply]).toEqual([[{ name: 'yes' }, null], false]);
    },
  );

  it('stays closed after a retry that keeps the timeout', async () => {
    const site = await manualSite();
    const job = await site.begin((steps) => steps.waitFor('yes', { timeoutSeconds: 60 }).then(NO));
    await site.pass(60);
    await site.main.admin.failed.retry(job.id);
    expect(await job.signal('yes')).toBe(false);
  });

  it('gives the repetition of a signal the reply of the first', async () => {
    const site = await manualSite();
    const job = await site.begin(reminding(() => undefined));
    site.clock.ms += 60_000;
    const late = await job.signal('yes', 1, { key: 'k' });
    await site.drain();
    const accepted = await job.signal('yes', 1, { key: 'k' });
    expect([late, accepted, await job.signal('yes', 1, { key: 'k' })]).toEqual([false, true, true]);
  });
});

describe('a job that will not wait again', () => {
  it('rejects a signal after its deadline', async () => {
    const site = await manualSite();
    const job = await site.begin((steps) => steps.waitFor('yes'));
    site.clock.ms += 366 * DAY * 1_000;
    expect(await job.signal('yes')).toBe(false);
  });

  it('rejects a signal while it undoes its steps', async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      const undo = throwing(new Error('Down.'));
      await steps.run('charge', () => 1, { undo, maxAttempts: 2, backoff: DAY });
      await Promise.all([steps.waitFor('yes'), steps.run('ship', NO)]);
    });
    expect([(await job.status()).state, await job.signal('yes')]).toEqual(['waiting', false]);
  });

  it('rejects a signal that is written after it has succeeded', async () => {
    const site = await manualSite();
    site.code = (steps) => steps.run('work', () => undefined);
    const job = await site.push();
    const intercept = async (name, send) => {
      if (name === 'state.write') await site.drain();
      return send();
    };
    expect(await site.process({ intercept }).queue.job(job.id).signal('yes')).toBe(false);
  });
});
