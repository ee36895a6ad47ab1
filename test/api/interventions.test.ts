// @module-tag no-server
// Pauses and overrides in the findings, and the actions that findings offer.
import { expect, it } from 'vitest';
import { withAction } from '../../lib/api/findings/finding.js';
import { warning } from '../../lib/contract/findings.js';
import { Limits } from '../../lib/features/limits/index.js';
import { Site } from '../features/steps/support.js';
import { memoryServers } from '../support/feature-fixture.js';
import { useVirtualTime } from '../support/time.js';
import { range } from '../support/worker/client.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { pagesOf, pass, stage } from './incident-stage.js';

useVirtualTime();

async function findingsOf({ admin }) {
  const findings = await admin.findings({ observeSeconds: 0.2 });
  return findings.filter(({ cause }) => !cause.endsWith('checked'));
}

const saying = (pattern) => expect.stringMatching(pattern);

async function limited(limits) {
  const servers = await memoryServers({ limits: { crm: limits } });
  const { main } = new Site(servers, () => ({ limits: { crm: limits } }));
  const { queue, admin, connection } = main;
  const push = (count, group = undefined) =>
    queue.pushMany(
      range(count).map(() => new LabelledJob('0')),
      { queue: 'crm', group },
    );
  return {
    queue,
    admin,
    push,
    limits: connection.feature(Limits),
    start: () => main.start({ queues: ['crm'] }),
  };
}

it.each([
  ['a queue', 'paused', 'resume-queue', ({ admin }) => admin.pause('crm')],
  ['a group', 'group-paused', 'resume-group', ({ admin }) => admin.pauseGroup('crm', 'acme')],
  [
    'a queue for a time',
    'timed-pause',
    'show-limits',
    ({ limits }) => limits.pauseFor('', 'crm', null, 7_200),
  ],
  [
    'a group for a time',
    'group-paused',
    'show-limits',
    ({ limits }) => limits.pauseFor('', 'crm', 'acme', 7_200),
  ],
])('the pause of %s is a note, and one warning once it holds a job', async (_, cause, name, pause) => {
  const scene = await limited({});
  await pause(scene);
  await pass(310);
  await pause(scene);
  expect(await findingsOf(scene)).toMatchObject([{ cause, level: 'ok', message: saying(/5 min/) }]);
  const [id] = await scene.push(1, 'acme');
  expect(await findingsOf(scene)).toMatchObject([{ cause, level: 'warning', action: { name } }]);
  await pass(120);
  expect(await findingsOf(scene)).toMatchObject([
    { level: 'warning', message: saying(/7 min/), action: { name } },
  ]);
  for (const url of ['', '?page=queue&queue=crm', `?page=job&queue=crm&id=${id}`])
    expect(await pagesOf(scene)(url)).toContain('7 min');
});

it('names a small paused tenant of a busy queue, among many paused ones without jobs', async () => {
  const scene = await limited({});
  for (const group of [...range(30), 'small']) await scene.admin.pauseGroup('crm', group);
  await scene.push(100, 'large');
  await scene.push(1, 'small');
  const findings = await findingsOf(scene);
  expect(findings.length).toBeLessThan(15);
  expect(findings.filter(({ level }) => level === 'warning')).toMatchObject([
    { action: { target: { group: 'small' } } },
  ]);
});

it('names an override that lifts a limit, with the configured value', async () => {
  const scene = await limited({ concurrency: 17 });
  await scene.admin.setLimits('crm', { concurrency: null });
  await pass(190);
  await scene.push(1);
  expect(await findingsOf(scene)).toMatchObject([
    { cause: 'override', level: 'ok', message: saying(/17.*3 min/) },
  ]);
  await scene.admin.resetLimits('crm');
  expect(await findingsOf(scene)).toEqual([]);
});

it.each([{ concurrency: 1 }, { perGroup: { concurrency: 1 } }, { rate: { max: 1, perSeconds: 30 } }])(
  'names the forgotten override %j once, also when it has caused a backlog',
  async (override) => {
    const scene = await stage();
    await scene.admin.setLimits(scene.here.queue, override);
    await pass(7_200);
    await scene.push('7', 30, { group: 'acme' });
    await scene.work(10);
    const named = { level: 'warning', message: saying(/override.*2 h/), action: { name: 'reset-limits' } };
    expect(await findingsOf(scene)).toMatchObject([{ ...named, cause: 'override' }]);
    await pass(65);
    expect(await findingsOf(scene)).toMatchObject([{ ...named, cause: 'limit' }]);
  },
);

it.each([
  [
    'another limit',
    { concurrency: 50 },
    [
      { cause: 'limit', message: saying(/1 every 3600 s/) },
      { cause: 'override', level: 'ok' },
    ],
  ],
  [
    'a higher limit',
    { rate: { max: 2, perSeconds: 3_600 } },
    [{ cause: 'limit', message: saying(/override/) }],
  ],
])('does not advise a reset for a backlog if the override sets %s', async (_, override, expected) => {
  const scene = await limited({ rate: { max: 1, perSeconds: 3_600 } });
  await scene.admin.setLimits('crm', override);
  await scene.push(5);
  scene.start();
  await pass(70);
  const findings = await findingsOf(scene);
  expect(findings).toMatchObject(expected);
  expect(findings[0].action.name).toBe('show-limits');
});

it.each([
  [{ everySeconds: 2 }, { missed: 35, hasMissedMore: false }],
  [{ everySeconds: 2, maxRuns: 3 }, { missed: 3 }],
  [{ cron: '* * * * *' }, { missed: 2, hasMissedMore: false }],
  [{ cron: '*/2 * * * * *' }, { missed: 20, hasMissedMore: true }],
])('a paused schedule of %j is a warning once it has missed a due time', async (timing, expected) => {
  const scene = await stage();
  const { schedules } = scene.admin;
  await schedules.upsert('import', { job: new LabelledJob('0'), ...scene.here, ...timing });
  await schedules.pause('import');
  const { since } = (await schedules.get('import')).pause;
  expect(await findingsOf(scene)).toMatchObject([{ cause: 'schedule-paused', level: 'ok' }]);
  await scene.work(70);
  await schedules.pause('import');
  expect((await schedules.get('import')).pause).toMatchObject({ since, ...expected });
  expect(await findingsOf(scene)).toMatchObject([
    { cause: 'schedule-paused', level: 'warning', message: saying(/70 s/) },
  ]);
  expect(await pagesOf(scene)('?page=schedules')).toContain('70 s');
});

it('a schedule from code keeps the time of its pause through a deploy and a manual run', async () => {
  const scene = await stage();
  const { schedules } = scene.admin;
  const schedule = { job: () => new LabelledJob('0') };
  const worker = await scene.work(5, {}, schedule);
  await schedules.pause('import');
  const { since } = (await schedules.get('import')).pause;
  await worker.stop();
  await schedules.runNow('import');
  await scene.work(70, {}, schedule);
  expect((await schedules.get('import')).pause).toMatchObject({ since, missed: 35 });
});

it('the command of an action quotes names, and leaves out the fingerprint of a sensitive group', () => {
  const target = { queue: 'crm', name: 'Send mail', group: '[redacted] 3fa9c1d2' };
  const { mend, action } = withAction(
    warning('queue crm', 'fails'),
    { name: 'eu' },
    'retry-failures',
    target,
  );
  expect(action.command).toBe(
    "npx kinetis-queue failed retry --all --connection=eu --queue=crm --name='Send mail' --group='<name>'",
  );
  expect(mend).toContain(action.command);
});
