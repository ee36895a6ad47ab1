// What the stories of jobs with steps share.
import type { OwingJob } from '@kinetis/nestjs-queue';
import { expect } from 'vitest';
import type { Planned } from '../app/workflow.js';
import type { Deploy, FeatureClient } from './deploy.js';

export const queue = 'steps';
export const FOREVER = { waitFor: 'never' };

export const undoable = (run: string): Planned => ({ run, undo: 'succeed' });
export const failing = (run: string): Planned => ({ run, work: 'fail' });
export const keysOf = (deploy: Deploy, label: string) =>
  new Set(deploy.runs(label).map((run) => run.idempotencyKey));

export const timelinesOf = (ids: readonly string[]) => (client: FeatureClient) =>
  Promise.all(ids.map((id) => client.call('timeline', id)));

/** Waits until the job has left its queue, and waits for the step of this name. */
export async function untilParked(deploy: Deploy, id: string, name: string, where = queue): Promise<void> {
  await deploy.until(async () => {
    const job = (await deploy.writer.call('waitingJobs', where)).find((each) => each.id === id);
    expect(job, 'the parked job').toMatchObject({ waitingFor: [{ name }] });
  });
}

export async function resultOf(deploy: Deploy, id: string): Promise<unknown> {
  await deploy.untilStatus(deploy.reader, id, { finishedAt: expect.any(Date) });
  expect(await deploy.reader.call('status', id), 'the end of the job').toMatchObject({
    state: 'succeeded',
    error: null,
  });
  return deploy.writer.call('result', id);
}

/** Waits until the jobs are listed as failed, which is later than their status says so. */
export async function untilFailed(deploy: Deploy, ids: readonly string[], where = queue): Promise<void> {
  for (const id of ids) await deploy.untilStatus(deploy.writer, id, { state: 'failed' });
  await deploy.until(async () => {
    const failed = (await deploy.writer.call('failed', where)).map(({ id }) => id);
    expect(failed, 'the failed jobs').toEqual(expect.arrayContaining([...ids]));
  });
}

export async function retry(
  deploy: Deploy,
  id: string,
  where = queue,
  client: FeatureClient = deploy.reader,
): Promise<void> {
  await deploy.until(async () => expect(await client.call('retry', where, id)).toBe('retried'));
}

/** The entry of each job in the list of owed undos, or null. */
export const debtsOf = (ids: readonly string[]) => async (client: FeatureClient) => {
  const { jobs } = (await client.call('admin', 'steps.owing')) as { jobs: OwingJob[] };
  return ids.map((id) => jobs.find((job) => job.id === id) ?? null);
};

/** Waits for the stage `stopped`, and deletes the finished statuses of the queue `trimmed`. Only the records of steps are left. */
export async function trimHistory(deploy: Deploy): Promise<void> {
  await deploy.reach('stopped');
  await deploy.writer.call('admin', 'history.clear', { queue: 'trimmed' });
}
