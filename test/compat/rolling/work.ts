// The kinds of work in a rolling deploy. Steps and batches have the default deadline of their producer's version.
import { expect } from 'vitest';
import type { FeatureClient } from '../features/deploy.js';
import { rowOf } from '../features/inbox-rows.js';
import { eventually } from '../scenario.js';
import { type Entries, QUEUE } from './ledger.js';

/** The other producer calls it, while a worker of the other version runs. */
export type Continuation = (client: FeatureClient) => Promise<void>;

type Work = (client: FeatureClient, entries: Entries) => Promise<Continuation | undefined>;

const jobs: Work = async (client, { job, ends, label }) => {
  await client.call('push', job('plain job'));
  await client.call('push', job('secret', { hasSecret: true }));
  await client.call('chain', [job('first link'), job('second link', { hasSecret: true })]);
  await client.call('push', job('debounced job', { debounce: { key: label('key'), seconds: 0.1 } }));
  await client.call('upsertSchedule', label('schedule').replaceAll(/\W/g, ''), job('scheduled job'), {
    everySeconds: 1,
    maxRuns: 1,
  });
  ends('status', await client.call('push', job('tracked job', { track: true })));
  ends(
    'status',
    await client.call('push', job('retried job', { track: true, hasSecret: true, behaviour: 'throw-once' })),
  );
  await client.call('bullAdd', QUEUE, job('bull job').label);
};

const transactions: Work = async (client, { job, due, setup }) => {
  if (!setup.isSql) return;
  await client.call('pushInTransaction', job('committed job'));
  await client.call('pushToOutbox', job('relayed job', { hasSecret: true }));
  await client.call('insertRow', rowOf(due('inbox row'), QUEUE));
};

const keys: Work = async (client, { job, ends, label }) => {
  await client.call('push', job('keyed job', { uniqueKey: label('free key') }));
  const uniqueKey = label('held key');
  const replaced = {
    label: label('replaced job'),
    queue: QUEUE,
    uniqueKey,
    delaySeconds: 3_600,
    track: true,
  };
  ends('status', await client.call('push', replaced), 'cancelled');
  return async (other) =>
    ends(
      'status',
      await other.call('push', job('replacement', { uniqueKey, onDuplicate: 'replace', hasSecret: true })),
    );
};

const steps: Work = async (client, { due, ends, label }) => {
  const id = await client.call('workflow', QUEUE, [
    { run: due('first step'), sensitive: true },
    { waitFor: 'go' },
    { sleep: 'rest', seconds: 0.1 },
    { child: 'child', queue: QUEUE, plan: [{ run: label('step of a child') }] },
    { run: label('last step') },
  ]);
  ends('status', id);
  return async (other) => {
    due('step of a child');
    due('last step');
    await other.call('signal', id, 'go', 'approved');
  };
};

const undos: Work = async (client, { due, ends }) => {
  const booking = due('booking');
  const id = await client.call('workflow', QUEUE, [{ run: booking, undo: 'succeed' }, { waitFor: 'never' }]);
  ends('status', id, 'cancelled');
  return async (other) => {
    await untilWaiting(other, id);
    due('undo booking');
    await other.call('cancel', id);
  };
};

/**
 * A job that is cancelled before its first step has nothing to undo. If it is cancelled while it parks, a worker of 0.6.0 can put
 * off its undos for a whole lease, which is an hour here.
 */
function untilWaiting(client: FeatureClient, id: string): Promise<void> {
  return eventually(async () =>
    expect(
      (await client.call('waitingJobs', QUEUE)).map((job) => job.id),
      'the parked jobs',
    ).toContain(id),
  );
}

const batches: Work = async (client, { job, due, ends, label }) => {
  const flow = { first: job('first node'), second: job('second node', { after: ['first'] }) };
  ends('batchStatus', await client.call('flow', flow));
  const onSuccess = { label: label('callback'), queue: QUEUE, hasSecret: true };
  const id = await client.call('batch', [job('early member')], { onSuccess }, { open: true });
  ends('batchStatus', id);
  return async (other) => {
    await other.call('addToBatch', id, [job('late member')]);
    due('callback');
    await other.call('sealBatch', id);
  };
};

export const WORK = [jobs, transactions, keys, steps, undos, batches];
