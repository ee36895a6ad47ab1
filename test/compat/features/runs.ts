// Which worker and version ran a job: the history of its starts, its failure, and the breakdowns of monitoring.
import { expect } from 'vitest';
import { type Deploy, type FeatureClient, once } from './deploy.js';

const RUN = { worker: expect.any(String), appVersion: 'shop-1', startedAt: expect.any(Date) };

const startsOf = async (client: FeatureClient, id: string) =>
  (await client.call('details', id))!.startHistory;

const historyOf = (...outcomes: string[]) => ({
  starts: outcomes.map((outcome) => ({ ...RUN, outcome })),
  dropped: 0,
  mayHaveGaps: false,
});

/** A status keeps 20 starts. The last ten failures are stored in another field than the earlier ones. */
export async function longStartHistories(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const options = { behaviour: 'throw-often', track: true, maxAttempts: 30, backoff: 0 } as const;
  const id = await writer.call('push', { label: 'many starts', queue: 'all', ...options });
  await deploy.untilStatus(writer, id, { state: 'succeeded' });
  const { starts, dropped } = await deploy.handOver((client) => startsOf(client, id));
  expect(dropped, 'the dropped starts').toBeGreaterThanOrEqual(3);
  expect(starts, 'the kept starts').toHaveLength(20);
  expect(starts.slice(-2), 'the last starts').toMatchObject([
    { ...RUN, attempt: 22, outcome: 'failed', error: { message: 'Attempt 22 fails.' } },
    { ...RUN, attempt: 23, outcome: 'succeeded', error: null },
  ]);
}

/** The status of a cancelled job still names its worker, and must not count that as another start. */
export async function cancelledStarts(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const id = await writer.call('push', {
    label: 'cancelled start',
    queue: 'all',
    behaviour: 'hold',
    track: true,
  });
  await deploy.ran('cancelled start');
  await writer.call('cancel', id);
  await deploy.until(async () => expect(await startsOf(writer, id)).toMatchObject(historyOf('cancelled')));
  await deploy.handOver((client) => startsOf(client, id));
}

/** The reader adds a start to a job that has parked, to one that has failed, and to one whose worker was killed. */
export async function continuedStartHistories(deploy: Deploy): Promise<void> {
  const { writer } = deploy;
  const parked = await writer.call('workflow', 'restarted', [{ waitFor: 'second start' }]);
  const spec = { label: 'failed start', queue: 'restarted', behaviour: 'fail', track: true } as const;
  const failed = await writer.call('push', spec);
  await deploy.untilStatus(writer, failed, { state: 'failed' });
  await deploy.until(async () => expect(await startsOf(writer, parked)).toMatchObject(historyOf('parked')));
  await deploy.reach('crashing');
  const killed = await writer.call('push', {
    ...spec,
    label: 'lost start',
    queue: 'crashing',
    behaviour: 'hang',
  });
  await deploy.ran('lost start');

  await deploy.handOver((client) => Promise.all([parked, failed].map((id) => startsOf(client, id))));
  const { reader } = deploy;
  await reader.call('signal', parked, 'second start', null);
  await deploy.until(async () => expect(await reader.call('retry', 'restarted', failed)).toBe('retried'));

  await deploy.reach('finishing');
  for (const [id, history] of [
    [parked, historyOf('parked', 'succeeded')],
    [failed, historyOf('failed', 'succeeded')],
    // A quorum queue also counts a delivery that had to wait for the old claim, and the status takes that for a gap.
    [killed, { starts: historyOf('lease-lost', 'succeeded').starts }],
  ] as const) {
    await deploy.untilStatus(reader, id, { state: 'succeeded' });
    expect(await startsOf(reader, id), 'the starts').toMatchObject(history);
  }
}

/** A worker adds its runs when it stops, at the latest. The failed job is untracked, so it stores its run itself. */
export async function breakdowns(deploy: Deploy): Promise<void> {
  const { writer, setup } = deploy;
  const spec = { queue: 'broken-down', ...(!setup.isBroker && { group: 'Zoë' }) };
  const read = async (client: FeatureClient) =>
    ((await client.call('admin', 'metrics', spec.queue)) as { breakdown: object }).breakdown;
  const breakdownOf = (succeeded: number) => {
    const total = { runs: succeeded + 2, succeeded, failed: 1, retried: 1, deferred: 0 };
    const group = setup.isBroker ? [] : [{ value: 'Zoë', ...total }];
    return { total, group, name: [{ value: 'Step', ...total }], version: [{ value: 'shop-1', ...total }] };
  };
  await writer.call('push', { ...spec, label: 'listed success' });
  await writer.call('push', { ...spec, label: 'listed retry', behaviour: 'throw-once', backoff: 0 });
  const failed = await writer.call('push', { ...spec, label: 'listed failure', behaviour: 'fail' });
  await Promise.all([deploy.ran('listed success'), deploy.ran('listed failure')]);
  await deploy.until(() => expect(deploy.runs('listed retry')).toHaveLength(2));

  const before = await deploy.handOver(read);
  expect(before, 'the breakdown').toMatchObject({ ...breakdownOf(2), worker: [{ runs: 4 }] });
  const { reader } = deploy;
  const ofVersion = { queue: spec.queue, filter: { appVersion: 'shop-1' } };
  // RabbitMQ requeues the dead letters of an earlier listing in the background.
  await deploy.until(async () =>
    expect(await reader.call('admin', 'failed.list', ofVersion), 'the failures of the version').toMatchObject(
      { jobs: [{ id: failed }] },
    ),
  );

  await deploy.reach('finishing');
  await writer.call('push', { ...spec, label: 'listed later' });
  await deploy.ran('listed later');
  await deploy.expectRuns(once('listed success', 'listed failure', 'listed later'));
  expect(await read(reader), 'the sum').toMatchObject(breakdownOf(3));
}
