// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { Site } from '../features/steps/support.js';
import { failedFamily, owingJob, rejectWakeUp } from '../support/stuck-steps.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { findingsOf } from './support/findings.js';
import { sqliteStore } from './support/sqlite-store.js';

async function start() {
  const [store, target] = [await sqliteStore(), await sqliteStore('target')];
  const site = new Site({ jobs: store.backend, state: store.backend });
  site.code = async (steps) => {
    await steps.run('reserve', site.note('s3cret'));
    const { data } = await steps.waitFor('approval');
    return steps.run('ship', () => (site.ran.push('ship') === 2 ? Promise.reject(new Error('No.')) : data));
  };
  const job = await site.push({ uniqueKey: 'k' });
  await site.drain();
  const env = { ...store.env, ...target.env, QUEUE_CONNECTIONS: 'default,target', QUEUE_STATE_STORE: 'true' };
  const json = async (line: string) => (await jsonOf(line.split(' '), { env })).json;
  return { site, job, env, json, text: (line: string) => commandLine(line.split(' '), { env }) };
}

test('an operator finds a waiting job, signals it and retries it from the failed step', async () => {
  const { site, job, json, text } = await start();
  const waitingFor = [{ name: 'approval', type: 'signal' }];
  expect(await json(`job waiting --queue=${site.name}`)).toMatchObject({
    count: 1,
    jobs: [{ id: job.id, waitingFor }],
  });
  expect(await json(`job show --id=${job.id}`)).toMatchObject({
    jobs: [{ reasons: [{ code: 'step' }], timeline: { waitingFor } }],
  });
  const { out } = await text(`job show --id=${job.id}`);
  expect(out).toMatch(/reserve +succeeded/);
  expect(out).not.toContain('s3cret');
  expect((await text(`job signal --id=${job.id} --name=approval --data={`)).code).toBe(64);
  expect(await json(`job signal --key=k --queue=${site.name} --name=approval --data={"a":1}`)).toMatchObject({
    sent: true,
  });
  await site.drain();
  await text(`failed retry --id=${job.id}`);
  await site.drain();
  expect([await job.result(), site.ran]).toEqual([{ a: 1 }, ['s3cret', 'ship', 'ship']]);
  expect((await text(`job signal --id=${job.id} --name=approval`)).code).toBe(1);
});

test('move reports jobs with steps, and clear cancels them', async () => {
  const { site, job, json, text } = await start();
  expect((await text('move --from=default --to=target')).err).toContain(site.name);
  await site.push();
  expect(await json('move --from=default --to=target')).toMatchObject({ queues: [{ stayed: { steps: 1 } }] });
  await text(`clear --queue=${site.name} --force`);
  expect((await job.status())?.state).toBe('cancelled');
});

test('doctor reports a job near its deadline, and one that no worker wakes', async () => {
  const { env } = await start();
  const now = Date.now();
  onTestFinished(() => void vi.useRealTimers());
  for (const [days, levels] of [
    [0, []],
    [365, ['warning']],
    [367, ['problem']],
  ] as const) {
    vi.setSystemTime(now + days * 86_400_000);
    expect((await findingsOf(env, '--connection=default')).about('steps').map(({ level }) => level)).toEqual(
      levels,
    );
  }
});

test('stats shows parked jobs only while there are some', async () => {
  const { site, job, json, text } = await start();
  await site.push({ queue: 'z' });
  for (const line of ['stats', 'stats --watch --rounds=1']) {
    expect(await json(line)).toMatchObject({
      queues: [{ queue: site.name, parked: 1 }, {}],
      total: { parked: 1 },
    });
    expect((await text(line)).out).toMatch(/failed +parked .*\n\w+( +0){4} +1 .*\nz +1( +0){4} /);
  }
  await job.cancel();
  for (const line of ['stats', 'stats --json']) expect((await text(line)).out).not.toContain('parked');
});

test('a queue that has only parked jobs is not reported as empty', async () => {
  const { site, text } = await start();
  for (const line of [
    'stats',
    'move --from=default --to=target',
    'clear --state=ready --force',
    'limits set --concurrency=1',
    'pause',
  ])
    expect(await text(`${line} --queue=${site.name}`)).toMatchObject({
      code: 0,
      err: expect.not.stringContaining('warning'),
    });
});

test.each([
  'job undo --id=ID',
  'failed retry --id=ID',
  'failed retry --all',
  'failed retry --all --queue=QUEUE',
])('doctor reports the owed undo of a cancelled job without a status, and `%s` runs it', async (line) => {
  const { site, job: other, env, json, text } = await start();
  await other.cancel();
  const { id } = await owingJob(site, 'cancelled');
  await text(`history clear --queue=${site.name} --force`);
  expect(await site.main.queue.job(id).status()).toBeNull();
  const found = async (...flags: string[]) => (await findingsOf(env, ...flags)).about('steps');
  expect(await found()).toMatchObject([
    {
      level: 'problem',
      message: expect.stringMatching(/charge.*No refund/),
      mend: expect.stringContaining(id),
    },
  ]);
  expect(await found('--queue=other')).toEqual([]);
  expect(await json('job owing')).toMatchObject({ jobs: [{ id, undos: [{ name: 'charge' }] }] });
  expect((await text(`job show --id=${id}`)).out).toMatch(/cancelled.*owedUndos: +charge.*No refund/s);
  expect(await text(line.replace('ID', id).replace('QUEUE', site.name))).toMatchObject({ code: 0, err: '' });
  await site.drain();
  expect([site.ran.slice(1), await found()]).toEqual([['charge', 'refund'], []]);
  expect((await text(`job undo --id=${id}`)).code).toBe(1);
});

test('giving up an owed undo needs --force', async () => {
  const { site, json, text } = await start();
  const { id } = await owingJob(site, 'failed');
  for (const [flag, code] of [
    ['', 1],
    [' --force', 0],
    [' --force', 1],
  ])
    expect((await text(`job forget-steps --id=${id}${flag}`)).code).toBe(code);
  expect(await json('job owing')).toMatchObject({ jobs: [] });
});

test('an operator sees why the backend rejects a parked job', async () => {
  const { site, job, text } = await start();
  await rejectWakeUp(site, job.id, 'Too large');
  expect((await text('doctor')).out).toMatch(/problem.*Too large/);
  for (const line of [`job waiting --queue=${site.name}`, `job show --id=${job.id}`])
    expect((await text(line)).out).toContain('Too large');
});

test.for([
  ['--id=CHILD', true],
  ['--all --queue=children', true],
  ['--error=Down --queue=children', true],
  ['--id=CHILD,PARENT', false],
  ['--all --queue=children,QUEUE', false],
  ['--error=Down --queue=children,QUEUE', false],
] as const)('failed retry %s names the parent of a child: %s', async ([flags, isNamed]) => {
  const { site, json, text } = await start();
  const line = async () => {
    const { parent, child } = await failedFamily(site);
    const filled = flags.replace('CHILD', child).replace('PARENT', parent).replace('QUEUE', site.name);
    return [`failed retry ${filled}`, parent];
  };
  const [first, parent] = await line();
  const { parents } = await json(first);
  expect(parents).toEqual(isNamed ? [{ id: parent, name: 'Order', queue: site.name }] : undefined);
  const [second, other] = await line();
  const { out, code } = await text(second);
  expect([code, out.includes(`--id=${other}`)]).toEqual([0, isNamed]);
});
