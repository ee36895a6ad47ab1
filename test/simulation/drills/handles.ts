// The handles of batches and of found jobs, while their jobs move on.
import { defineJob } from '../../../lib/index.js';
import { sleep } from '../clock.js';
import { collect, type Drill, Task } from './drill.js';

const task = (label: string, ms?: number, failures?: number) => new Task({ label, ms, failures });

/** A flow is read at each stage, fails, and is retried after its failed job may have been deleted. */
export async function flowViews(drill: Drill) {
  const { queue, admin } = await drill.connect();
  const track = drill.pick([true, undefined]);
  const flow = await queue.flow({
    load: { job: task('load', 2_000) },
    check: { job: task('check', 30, 1), track },
    send: { job: task('send'), after: ['load', 'check'] },
    tidy: { job: task('tidy'), after: ['load', 'check'], runAnyway: true },
  });
  const nodes = async (options?: object) =>
    Object.fromEntries((await admin.batches.nodes(flow.id, options)).nodes.map((node) => [node.name, node]));
  const states = async () =>
    Object.values(await nodes()).map(({ state }) => state.replace('queued', 'waiting'));
  drill.expect('The nodes before a worker starts', await states(), [
    'waiting',
    'waiting',
    'blocked',
    'blocked',
  ]);
  const { job: blocked } = await admin.explain(flow.ids.send);
  drill.expect('The flow of a job that is not pushed yet', blocked.batchId, flow.id);
  await drill.expectError('The removal of a running flow', () => flow.remove());

  const watching = collect(flow.watch());
  await Promise.all([drill.worker(), drill.worker()]);
  await drill.expectSoon(
    'What a job with runAnyway waits for',
    async () => (await nodes()).tidy.waitsFor,
    ['load'],
    1_500,
  );
  drill.expect('The end of the flow', (await flow.wait()).reason, 'members-failed');
  const pending = (await watching).map((status) => status.pending);
  drill.expect('The pending members in watch()', pending, [
    ...pending.toSorted((a, b) => b - a).slice(0, -1),
    0,
  ]);
  drill.expect('The nodes then', await states(), ['succeeded', 'failed', 'blocked', 'succeeded']);
  drill.expect('The skipped nodes', Object.keys(await nodes({ state: 'skipped' })), ['send']);
  drill.expect(
    'The failed batches',
    (await admin.batches.list({ state: 'failed' })).batches.map(({ id }) => id),
    [flow.id],
  );

  drill.expect('The retried members', await flow.retry(), 1);
  await drill.expectSoon('The flow after its retry', async () => (await flow.status()).state, 'succeeded');
  drill.expect('The jobs that have run', drill.labels, ['check', 'check', 'load', 'send', 'tidy']);

  // Nothing of a cancelled batch runs again, even if an operator retries it.
  const batch = await queue.batch([{ job: task('failing', 30, 1), track }, { job: task('long', 5_000) }]);
  await drill.expectSoon('The failed members', async () => (await batch.status()).failed, 1, 2_000);
  await batch.cancel();
  await sleep(1_000);
  await admin.failed.retry(batch.ids[0], { queue: 'default' });
  await sleep(2_000);
  drill.expect(
    'The runs of a member that is retried after the cancellation',
    drill.runsOf('failing').length,
    1,
  );
  drill.expect('The batches by state', await admin.batches.counts(), {
    running: 0,
    succeeded: 1,
    failed: 0,
    cancelled: 1,
  });
  await refuseBadBatches(drill, queue, batch);
}

async function refuseBadBatches(drill: Drill, queue, closed) {
  const job = task('refused');
  const calls = {
    'a cycle': () => queue.flow({ a: { job, after: ['b'] }, b: { job, after: ['a'] } }),
    'an unknown dependency': () => queue.flow({ first: { job }, second: { job, after: ['frist'] } }),
    'a flow that is a list': () => queue.flow([job]),
    'a batch that is no list': () => queue.batch(job),
    'options that are no object': () => queue.batch([job], 'open'),
    'a misspelled option': () => queue.batch([job], { onFinnish: job }),
    'a member that replaces': () => queue.batch([{ job, uniqueKey: 'a', onDuplicate: 'replace' }]),
    'a key in a flow': () => queue.flow({ a: { job, uniqueKey: 'a' } }),
    'a delay beyond the deadline': () => queue.batch([{ job, delaySeconds: 60 }], { deadlineSeconds: 10 }),
  };
  for (const [mistake, call] of Object.entries(calls))
    await drill.expectError(`The error of ${mistake}`, call);
  await drill.expectError('An addition to a closed batch', () => closed.add([job]), 'BatchClosedException');
  await closed.remove();
  for (const method of ['seal', 'wait', 'results'])
    await drill.expectError(
      `${method}() of a removed batch`,
      () => closed[method](),
      'UnknownBatchException',
    );
  await sleep(1_000);
  drill.expect('The runs of the refused jobs', drill.runsOf('refused'), []);
}

const Approval = defineJob('approval', { steps: true });

/** Jobs are found by their keys, and then moved, cancelled, signalled, awaited and cleared. */
export async function foundJobs(drill: Drill) {
  const { queue, admin, clearable } = await drill.connect();
  const approve = async (_, { steps }) => (await steps.waitFor('approval', { signals: ['go'] })).data;
  await Promise.all([0, 1].map(() => drill.worker({ handlers: [[Approval, approve]] })));
  const pushed = async (label: string, options: object, job = task(label)) => {
    const id = await queue.push(job, { uniqueKey: label, ...options });
    const found = await queue.find(label);
    drill.expect(`The job with the key ${label}`, found.id, id);
    return found;
  };
  for (const track of drill.sample([true, undefined], 2)) {
    const [moved, dropped] = [`moved-${track}`, `dropped-${track}`];
    const found = await pushed(moved, { track, delaySeconds: drill.pick([2, 60]) });
    drill.expect('Its state', (await found.status()).state, 'waiting');
    if (!track)
      await drill.expectError('The result of an untracked job', () => found.result(), 'UnknownJobException');
    const dueAt = Date.now() + 4_000;
    const watching = track && collect(found.watch());
    drill.expect('Whether it is moved', await found.reschedule({ delaySeconds: 4 }), true);
    await sleep(6_500);
    drill.expect(
      'Whether it has run at its new time',
      drill.runsOf(moved).map(({ at }) => at >= dueAt),
      [true],
    );
    if (track)
      drill.expect('Its last status in watch()', (await watching).at(-1).result, `result of ${moved}`);
    drill.expect(
      'The cancellation of a delayed job',
      await (await pushed(dropped, { track, delaySeconds: 2 })).cancel(),
      true,
    );
  }
  const waiting = await pushed('approval', {}, new Approval({}));
  await drill.expectSoon(
    'The steps of a job that waits',
    async () => (await waiting.steps())?.waitingFor.length,
    1,
  );
  await waiting.signal('go', 'yes');
  drill.expect('Its result', await waiting.result(), 'yes');

  // A job that waits for a running job is in no queue.
  await pushed('busy', { track: true }, task('busy', 3_000));
  await sleep(1_000);
  const next = await pushed('busy', { onDuplicate: 'replace' }, task('dropped-next'));
  const delayed = await pushed('dropped-delayed', { track: true, delaySeconds: 3 });
  const [first, second] = await queue.chain([
    { job: task('dropped-first'), delaySeconds: 3 },
    { job: task('dropped-second'), track: true },
  ]);
  if (!drill.ledger.isBroker) {
    drill.expect('The removal of the first job of a chain', await admin.cancel(first), true);
    drill.expect('The state of the second', (await queue.job(second).status()).state, 'cancelled');
    drill.expect(
      'The jobs that are cleared by their age',
      await clearable.clear('default', { olderThanSeconds: 60 }),
      0,
    );
  }
  await clearable.clear('default');
  for (const found of [next, delayed])
    drill.expect('The state of a cleared job', (await found.status()).state, 'cancelled');
  await sleep(5_000);
  drill.expect(
    'The runs of the cancelled jobs',
    drill.labels.filter((label) => label.startsWith('dropped')),
    [],
  );
  for (const key of ['busy', 'dropped-delayed']) await pushed(key, { delaySeconds: 60 });
}
