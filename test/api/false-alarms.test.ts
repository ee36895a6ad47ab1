// @module-tag no-server
// @module-tag release
// Each pair of a healthy queue and an incident looks alike at first. Findings must tell them apart, and report one event once.
import { describe, expect, test } from 'vitest';
import { defineJob, Job } from '../../lib/index.js';
import { Order } from '../features/steps/support.js';
import { useVirtualTime } from '../support/time.js';
import { range } from '../support/worker/client.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { concernsOf, hideAges, keepPushing, pagesOf, pass, stage } from './incident-stage.js';

useVirtualTime();

/** The findings about queues and workers, including the notes. */
const findingsOf = async ({ admin }, options = {}) =>
  (await admin.findings({ observeSeconds: 0.2, ...options })).filter(({ link }) => link);
const levelsOf = async (staged) => (await findingsOf(staged)).map(({ cause, level }) => `${cause}: ${level}`);

describe('a queue without a worker', () => {
  test('is a note until its job has waited for a minute', async () => {
    const staged = await stage();
    await (await staged.work(3)).stop();
    await staged.push('0');
    await pass(55);
    expect(await levelsOf(staged)).toEqual(['no-worker: ok']);
    expect(await findingsOf(staged, { waitedSeconds: 50 })).toMatchObject([{ level: 'problem' }]);
    await pass(5);
    expect(await levelsOf(staged)).toEqual(['no-worker: problem']);
  });

  test.each([true, false])(
    'on a broker is a problem once the checks have seen it for a minute (monitoring: %s)',
    async (monitoring) => {
      const staged = await stage({ monitoring });
      hideAges(staged);
      await staged.push('0');
      expect(await levelsOf(staged)).toEqual(['no-worker: warning']);
      await pass(60);
      expect(await levelsOf(staged)).toEqual(['no-worker: problem']);
    },
  );

  test.each([
    ['two minutes apart', true, 120, false],
    ['an hour apart', true, 3_600, false],
    ['with an empty queue in between', false, 120, true],
  ])('on a broker is no problem at two cold starts %s', async (_name, monitoring, seconds, checksBetween) => {
    const staged = await stage({ monitoring });
    hideAges(staged);
    for (const _ of range(2)) {
      await staged.push('0');
      expect(await levelsOf(staged)).toEqual(['no-worker: warning']);
      await (await staged.work(3)).stop();
      if (checksBetween) await findingsOf(staged);
      await pass(seconds);
    }
  });

  test('has one finding, also with a schedule, a debounced job and a job between steps', async () => {
    const staged = await stage();
    staged.site.code = (steps) => steps.sleep('rest', { seconds: 20 });
    await staged.push('', 1, {}, Order);
    await (await staged.work(3, {}, { job: () => new LabelledJob('0') })).stop();
    await staged.push('0');
    await staged.queue.push(new LabelledJob('0'), { ...staged.here, debounce: { key: 'a', seconds: 1 } });
    await pass(120);
    expect(await levelsOf(staged)).toEqual(['no-worker: problem']);
  });
});

describe('long jobs in every slot', () => {
  const advisesRestart = (finding) => /restart/.test(finding.mend);

  test.each([
    ['in a new queue', 0],
    ['after short jobs of another class', 20],
  ])('get a warning without a restart, %s', async (_, others) => {
    const staged = await stage();
    await staged.push('0', others, {}, Order);
    await staged.work(12);
    await staged.push('110', 3);
    await pass(70);
    const findings = await findingsOf(staged);
    expect(findings).toMatchObject([{ level: 'warning', mend: expect.stringContaining('timeoutSeconds') }]);
    expect(findings.some(advisesRestart)).toBe(false);
  });

  test.each([
    ['110', ['workers-busy: warning']],
    ['2', ['hung: problem']],
  ])('are compared with the runs of the night before, which took %s s', async (earlier, expected) => {
    const staged = await stage();
    await staged.push(earlier, 2);
    await (await staged.work(115)).stop();
    await pass(24 * 3_600);
    await staged.push('110', 3);
    await staged.work(70);
    expect(await levelsOf(staged)).toEqual(expected);
  });
});

test('one long run of the last days does not hide jobs that hang now', async () => {
  const staged = await stage();
  await staged.push('600');
  await (await staged.work(610)).stop();
  await pass(3 * 86_400);
  await staged.push('1', 10);
  await staged.push('hang', 5);
  await staged.work(120);
  expect((await findingsOf(staged))[0].link.query).toContain('running');
});

describe('a backlog', () => {
  test.each([
    ['short jobs', '0.5', 3_000, 0],
    ['short jobs, while others trickle in', '0.5', 3_000, 5],
    ['jobs of ten seconds', '10', 100, 0],
    ['jobs of 50 seconds', '50', 30, 0],
  ])('of %s is a note for as long as it drains', async (_, label, count, trickle) => {
    const staged = await stage();
    await staged.work(45);
    await staged.push(label, count);
    await pass(55);
    for (let round = 0; round < 12; round += 1) {
      await keepPushing(staged, 10, label, trickle);
      expect(await findingsOf(staged)).toMatchObject([{ cause: 'workers-busy', level: 'ok', mend: null }]);
    }
  });

  test.each([
    ['grows', 60, true],
    ['grows slowly', 50, true],
    ['stays the same', 40, false],
  ])('that %s is a warning, although it shrinks between two pushes', async (_, count, isGrowing) => {
    const staged = await stage();
    await staged.push('0.5', 400);
    await staged.work(0);
    await keepPushing(staged, 200, '0.5', count);
    for (let round = 0; round < 4; round += 1) {
      await keepPushing(staged, 10, '0.5', count);
      const [{ level, message }] = await findingsOf(staged, { observeSeconds: 0 });
      expect([level, message.includes('growing')]).toEqual(['warning', isGrowing]);
    }
  });

  test('that is refilled every five minutes faster than it drains is always a warning', async () => {
    const staged = await stage();
    await staged.work(0);
    for (const minute of range(25)) {
      if (minute % 5 === 0) await staged.push('5', 180);
      await pass(60);
      if (minute >= 15) expect(await levelsOf(staged)).toEqual(['workers-busy: warning']);
    }
  });

  test('that has stopped draining is a warning again', async () => {
    const staged = await stage();
    await staged.push('1', 1_000);
    await staged.work(240, { queues: ['urgent', staged.site.name] });
    await staged.push('5', 200, { queue: 'urgent' });
    await pass(190);
    expect(await findingsOf(staged, { queues: [staged.site.name] })).toMatchObject([
      { level: 'warning', otherQueue: 'urgent' },
    ]);
  });

  test('that is long is a warning without monitoring, although it falls during the check', async () => {
    const staged = await stage({ monitoring: false });
    await staged.push('0.5', 3_000);
    await staged.work(70);
    expect(await findingsOf(staged, { observeSeconds: 2 })).toMatchObject([{ level: 'warning' }]);
  });

  test('that drains is a note on a broker, and without monitoring', async () => {
    for (const monitoring of [true, false]) {
      const staged = await stage({ monitoring });
      if (monitoring) hideAges(staged);
      await staged.push('0.5', 1_000);
      await staged.work(90);
      expect(await findingsOf(staged, { observeSeconds: 2 })).toMatchObject([{ level: 'ok' }]);
    }
  });
});

describe('after an outage', () => {
  async function outage(options, later = {}) {
    const staged = await stage();
    await staged.push('fail', 20, options);
    await staged.work(8);
    expect(await levelsOf(staged)).toEqual(['failing: problem']);
    await keepPushing(staged, 30, '0', 10, later.options, later.Job);
    return (await findingsOf(staged))[0];
  }
  const RETRIED = { maxAttempts: 5, backoff: [1, 1, 300] };

  test('the jobs that wait for their retry are a note, with the successes', async () => {
    expect(await outage(RETRIED)).toMatchObject({
      level: 'ok',
      message: expect.stringMatching(/\d+ have succeeded/),
    });
  });

  test('the jobs that failed permanently need a retry, and no fix', async () => {
    const { level, mend, action } = await outage({});
    expect([level, action.name, mend.includes('fix')]).toEqual(['warning', 'retry-failures', false]);
  });

  test.each([
    ['class', RETRIED, { Job: Order }],
    ['group', { ...RETRIED, group: 'acme' }, { options: { group: 'other' } }],
  ])('the successes of another %s do not end the warning', async (_, options, later) => {
    expect(await outage(options, later)).toMatchObject({ cause: 'failing', level: 'warning' });
  });
});

describe('failures have not ended', () => {
  const LATER = { maxAttempts: 20, backoff: 900 };

  test('during a second outage, which also takes the place of older failed jobs', async () => {
    const staged = await stage();
    await staged.push('fail', 20);
    await staged.push('fail', 20, LATER);
    await staged.work(20);
    await keepPushing(staged, 180, '0', 10);
    await keepPushing(staged, 30, 'fail', 10, LATER);
    expect(await findingsOf(staged)).toMatchObject([
      { level: 'problem', mend: expect.stringContaining('fix') },
    ]);
  });

  test('for jobs that keep failing while a few others succeed', async () => {
    const staged = await stage();
    await staged.push('fail', 10, LATER);
    await staged.work(0);
    for (const _ of range(38)) await staged.push('0', 2).then(() => pass(60));
    expect(await levelsOf(staged)).toEqual(['failing: warning']);
  });

  test('if only one of two classes has succeeded since', async () => {
    const staged = await stage();
    await staged.push('fail', 20, LATER, Order);
    await staged.push('fail', 20, LATER);
    await staged.work(20);
    await keepPushing(staged, 90, '0', 5);
    expect(await levelsOf(staged)).toEqual(['failing: warning']);
  });
});

describe('a job that the workers cannot rebuild', () => {
  /** Each process has the class with its own arguments. */
  function processWith({ site }, args) {
    class Old {
      constructor(to) {
        this.to = to;
      }
      handle() {}
    }
    class New {
      constructor(to, locale) {
        Object.assign(this, { to, locale });
      }
      handle() {}
    }
    const Mail = args.includes('locale') ? New : Old;
    Job({ name: 'Mail', queue: site.name, args, inject: [] })(Mail);
    const process = site.process({ jobs: [Mail] });
    process.handler = () => undefined;
    return { process, Mail, worker: (name) => process.worker({ queues: [site.name], name }) };
  }

  test.each([
    ['with monitoring', true, false],
    ['with tracking', false, true],
  ])('has the changed argument in its finding, %s', async (_, monitoring, track) => {
    const staged = await stage({ monitoring });
    const { process, Mail } = processWith(staged, ['to']);
    await process.queue.push(new Mail('a'), { track });
    void processWith(staged, ['to', 'locale']).worker('new').run();
    await pass(10);
    const [{ example, mend }] = await findingsOf(staged);
    expect([example.error.includes('"locale"'), mend.includes('aliases')]).toEqual([true, false]);
  });

  test('is no longer reported after a rollback, although it is still postponed', async () => {
    const staged = await stage();
    const old = processWith(staged, ['to']);
    await old.process.queue.push(new old.Mail('a'));
    const faulty = processWith(staged, ['to', 'locale']).worker('app');
    const run = faulty.run();
    await pass(100);
    await (faulty.stop(), run);
    void old.worker('app').run();
    await pass(1.5);
    expect(await findingsOf(staged)).toEqual([]);
  });

  test('is a problem only after a minute, because a deploy may be in progress', async () => {
    const staged = await stage();
    await staged.queue.push(new (defineJob('NewName'))({}), staged.here);
    await staged.work(10);
    expect(await findingsOf(staged)).toMatchObject([
      { cause: 'unknown-class', level: 'warning', mend: expect.stringContaining('aliases') },
    ]);
    await pass(55);
    expect(await levelsOf(staged)).toEqual(['unknown-class: problem']);
  });
});

describe('a crash', () => {
  test('in each of two queues is shown to the viewers of that queue only', async () => {
    const staged = await stage();
    for (const queue of ['mail', 'payroll']) {
      await staged.push('hang', 1, { queue });
      (await staged.work(3, { name: `${queue}-worker`, queues: [queue] })).kill();
    }
    await pass(25);
    const page = await pagesOf(staged, { authorize: (_, __, queue) => queue === 'mail' })();
    expect(['stalled', 'mail-worker', 'payroll'].map((text) => page.includes(text))).toEqual([
      true,
      true,
      false,
    ]);
  });

  test('of a worker with two queues is one finding for each queue whose jobs it holds up', async () => {
    const staged = await stage();
    await staged.push('hang', 2);
    (await staged.work(3, { queues: [staged.site.name, 'mail'] })).kill();
    await staged.push('0', 1, { queue: 'mail' });
    await pass(25);
    expect(await levelsOf(staged)).toEqual(['no-worker: warning', 'stalled: warning']);
  });

  test('hides neither a pause nor a loop of crashes in another queue', async () => {
    const staged = await stage();
    (await staged.work(3)).kill();
    await staged.push('0');
    await staged.admin.pause('payroll');
    for (const _ of range(3)) (await staged.work(20, { queues: ['payroll'] })).kill();
    await pass(30);
    expect((await levelsOf(staged)).sort()).toEqual([
      'no-worker: problem',
      'paused: ok',
      'silent-worker: problem',
    ]);
  });

  test.each([
    [20, 'stalled: warning'],
    [62, 'no-worker: warning'],
  ])('of the only worker is one finding after %i s, which names a stalled job', async (seconds, expected) => {
    const staged = await stage();
    const ids = await staged.push('hang', 5);
    (await staged.work(3)).kill();
    await pass(seconds);
    expect(await levelsOf(staged)).toEqual([expected]);
    const [{ message }] = await concernsOf(staged);
    expect(ids.slice(0, 2).some((id) => message.includes(id))).toBe(true);
  });

  test.each([
    ['is stalled', 20],
    ['runs again', 100],
  ])('of one worker after another names the job with the most starts, while it %s', async (_, seconds) => {
    const staged = await stage();
    const [poison] = await staged.push('hang');
    for (let crash = 0; crash < 2; crash += 1) {
      (await staged.work(3)).kill();
      await pass(90);
    }
    await staged.push('hang', 1, { priority: 9 });
    (await staged.work(3)).kill();
    await staged.work(seconds);
    expect(await findingsOf(staged)).toMatchObject([{ message: expect.stringContaining(poison) }]);
  });
});
