// What the stories of the BullMQ classes share.
import { expect } from 'vitest';
import type { Deploy, FeatureClient } from './deploy.js';

export const HOUR = 3_600_000;

export async function untilState(deploy: Deploy, queue: string, id: string, state: string): Promise<void> {
  await deploy.until(async () =>
    expect(await deploy.writer.call('bullQueue', queue, 'getJobState', id), `the state of ${id}`).toBe(state),
  );
}

export async function read(client: FeatureClient, queue: string, id: string) {
  return {
    job: await client.call('bullQueue', queue, 'getJob', id),
    state: await client.call('bullQueue', queue, 'getJobState', id),
    log: await client.call('bullQueue', queue, 'getJobLogs', id),
  };
}
