// What an operator and an autoscaler see of a queue and its workers.
import { defineJob } from '../../../lib/index.js';
import { sleep } from '../clock.js';
import { type Drill, Task } from './drill.js';

/** A backlog is held back by a limit, an override, a paused group and a paused queue. */
export async function backlogs(drill: Drill) {
  const { isBroker, settings } = drill.ledger;
  const concurrency = drill.integer(2, 3);
  settings.limits = {
    concurrency,
    rate: { max: 50, perSeconds: 1 },
    ...(!isBroker && { perGroup: { concurrency: 2 } }),
  };
  const { queue, admin } = await drill.connect();
  const groups = isBroker ? [undefined, undefined] : ['x', 'y'];
  const entries = groups.flatMap((group, index) =>
    drill.some(4, 6, (place) => ({
      job: new Task({ label: `job${index}.${place}`, ms: 6_000 }),
      group,
      track: true,
    })),
  );
  const ids = await queue.pushMany(entries);
  const demand = async () => {
    const { startable, running, held } = (await admin.demand({ queues: ['default'], maxAgeSeconds: 0 }))
      .queues.default;
    return { startable, running, held };
  };
  const reasons = async () => (await admin.explain(ids.at(-1))).job.reasons.map(({ code }) => code);
  const causes = async () =>
    (await admin.findings({ queues: ['default'] }))
      .filter(({ topic }) => topic === 'queue default')
      .map(({ cause }) => cause);
  const count = entries.length;
  drill.expect('The demand without a worker', await demand(), {
    startable: concurrency,
    running: 0,
    held: count - concurrency,
  });

  await admin.setLimits('default', { concurrency: 1, rate: { max: 10, perSeconds: 1 } });
  const workers = await Promise.all([drill.worker(), drill.worker()]);
  await sleep(2_000);
  drill.expect('The demand under an override', await demand(), { startable: 0, running: 1, held: count - 1 });
  drill.expect('Why the last job waits, with an override', (await reasons())[0], 'limit');
  drill.expect('The findings then', await causes(), ['override']);
  if (!isBroker) {
    await admin.pauseGroup('default', 'y');
    await admin.resetLimits('default');
    await sleep(1_500);
    drill.expect('The demand with a paused group', await demand(), {
      startable: 0,
      running: 2,
      held: count - 2,
    });
    drill.expect('Why the last job waits, with a paused group', (await reasons())[0], 'group-paused');
    drill.expect('The findings then', await causes(), ['group-paused']);
    await admin.pause('default');
    await admin.resumeGroup('default', 'y');
    drill.expect('Why the last job waits, with a paused queue', (await reasons())[0], 'paused');
    drill.expect('The findings then', await causes(), ['paused']);
    await admin.resume('default');
  }
  for (const override of [{}, { concurrency: 0 }, { perGroup: { ordered: true } }])
    await drill.expectError(`The override ${JSON.stringify(override)}`, () =>
      admin.setLimits('default', override),
    );
  const ofGroups = () => admin.setLimits('default', { perGroup: { concurrency: 1 } });
  if (isBroker)
    await drill.expectError('A limit of groups on a broker', ofGroups, 'QueueNotAdministrableException');
  if (isBroker)
    await drill.expectError(
      'A pause of a group on a broker',
      () => admin.pauseGroup('default', 'y'),
      'QueueNotAdministrableException',
    );

  // The workers on a broker get their permits from the state store.
  if (isBroker) drill.servers.arm(undefined, [{ type: 'refuse', server: 'store', rate: 1, forMs: 9_000 }]);
  await sleep(10_000);
  const overlaps = drill.runs.map(
    ({ at }) => drill.runs.filter((run) => run.at <= at && run.endedAt > at).length,
  );
  drill.expect('Whether the limit has held', Math.max(...overlaps) <= (isBroker ? 1 : concurrency), true);
  await admin.setLimits('default', { concurrency: null });
  await sleep(1_000);
  await workers[0].stop();
  await drill.expectSoon('The demand at the end', demand, { startable: 0, running: 0, held: 0 }, 40_000);
  drill.expect(
    'The jobs that have run',
    drill.labels,
    entries.map(({ job }) => job.data.label),
  );
}

/** Work becomes due outside the queues while no worker runs. */
export async function idleQueues(drill: Drill) {
  const { queue, admin } = await drill.connect();
  const demand = async () => {
    const { total, background } = await admin.demand({ queues: ['default'], maxAgeSeconds: 0 });
    return { total, background };
  };
  const keys = drill.some(1, 3, (index) => `key${index}`);
  for (const key of keys) await queue.push(new Task({ label: key }), { debounce: { key, seconds: 2 } });
  const batch = await queue.batch([], { open: true, deadlineSeconds: 2 });
  drill.expect('The demand before anything is due', await demand(), { total: 0, background: 0 });
  await sleep(3_000);
  drill.expect('The demand of bursts and of a deadline', await demand(), {
    total: keys.length + 1,
    background: 1,
  });
  await drill.expectError('The demand of no queue', () => admin.demand({ queues: [] }));
  await drill.worker();
  const done = async () => [drill.labels, (await batch.status()).reason];
  await drill.expectSoon('What a worker has done', done, [keys, 'never-sealed']);
  await drill.expectSoon('The demand after that', demand, { total: 0, background: 0 });
}

/** Monitored workers run jobs, and one of them is killed. Another application's worker lacks their class. */
export async function fleets(drill: Drill) {
  drill.ledger.settings.backendOptions = { monitoring: true };
  const { queue, admin } = await drill.connect();
  const [first] = [await drill.worker(), await drill.worker({ schemaGraceSeconds: 2 })];
  const states = async () =>
    Object.fromEntries((await admin.workers()).map(({ name, state }) => [name, state]));
  await drill.expectSoon('The workers', states, { worker1: 'running', worker2: 'running' });
  const stop = new AbortController();
  const outcomes = {};
  const following = (async () => {
    for await (const { type, job } of admin.events({ queues: ['default'], signal: stop.signal }))
      outcomes[job.id] = type;
  })();
  const tasks = drill.some(30, 40, (index) => ({
    label: `job${index}`,
    ms: 400,
    failures: Number(index === 0 || drill.chance(0.2)),
  }));
  const groupOf = (index: number) => (drill.ledger.isBroker ? undefined : `tenant${index}`);
  const ids = await queue.pushMany(
    tasks.map((data, index) => ({ job: new Task(data), track: true, group: groupOf(index) })),
  );
  const expected = Object.fromEntries(
    ids.map((id, index) => [id, tasks[index].failures ? 'failed' : 'succeeded']),
  );
  await drill.expectSoon('The outcomes in events()', () => outcomes, expected);
  stop.abort();
  await following;
  const { log } = await queue.job(ids[0]).details();
  drill.expect(
    'The log of a job',
    log.lines.map(({ text }) => text),
    ['run 1 of job0'],
  );

  const failed = tasks.filter(({ failures }) => failures > 0).length;
  const totals = async () => {
    const { total } = await admin.metrics('default');
    return { succeeded: total.succeeded, failed: total.failed };
  };
  const counts = { succeeded: tasks.length - failed, failed };
  await drill.expectSoon('The metrics', totals, counts, 12_000);
  const { total, errors } = await admin.metrics('default');
  drill.expect(
    'Whether the median run time is within 15 %',
    Math.abs(total.runMs.p50 / 400 - 1) < 0.15,
    true,
  );
  drill.expect(
    'The states of the jobs with sample errors',
    [...new Set(errors.map(({ id }) => expected[id]))],
    ['failed'],
  );
  await first.stop();
  await drill.expectSoon('The workers after a stop', states, { worker2: 'running' });
  drill.expect('The metrics after that stop', await totals(), counts);
  // A worker first adds its counts to the history after ten seconds, and only the history is cleared.
  await sleep(12_000);
  await admin.clearMetrics('default');
  drill.expect('The metrics after clearMetrics()', await totals(), { succeeded: 0, failed: 0 });

  // Only the third worker has this class, and it is busy for longer than the grace of the second.
  const Rare = defineJob('rare');
  const handlers = [[Rare, ({ data }, delivery) => drill.work(data, delivery)]];
  const third = await drill.worker({ handlers, concurrency: 1 });
  await sleep(1_000);
  await queue.pushMany(['rare', 'rare'].map((label) => new Rare({ label, ms: 8_000 })));
  await drill.expectSoon(
    'The runs of a class that one worker lacks',
    () => drill.runsOf('rare').length,
    2,
    90_000,
  );
  await sleep(9_000);
  third.process.kill();
  await drill.expectSoon(
    'The workers after a kill',
    states,
    { worker2: 'running', worker3: 'silent' },
    30_000,
  );
  drill.expect(
    'Whether a finding names the silent worker',
    (await admin.findings({ queues: ['default'] })).some(({ cause }) => cause === 'silent-worker'),
    true,
  );
}
