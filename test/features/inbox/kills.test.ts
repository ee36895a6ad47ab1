// @module-tag release
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { Random } from '../../support/random.js';
import { DATABASES, openInbox, openProducer } from './inbox-fixture.js';

const SEED = Number(process.env['KINETIS_TEST_SEED'] ?? 1);
const [WORKERS, SURVIVORS, PRODUCERS, TRANSACTIONS] = [10, 3, 4, 40];

it.for(DATABASES)(
  'on %s, each committed row becomes one tracked job, in order, while workers are killed',
  { timeout: 300_000 },
  async (database) => {
    const inbox = await openInbox(database);
    const random = new Random(SEED);
    const options = { connection: inbox.connection, inbox: true, stateStore: true, track: true };
    async function startWorker(killAfter) {
      const child = fork(
        new URL('converting-worker.mjs', import.meta.url),
        [JSON.stringify({ options, killAfter })],
        { execArgv: [] },
      );
      onTestFinished(() => void child.kill('SIGKILL'));
      await once(child, 'message');
      return child;
    }
    const times = (length, work) => Promise.all(Array.from({ length }, (_, index) => work(index)));
    const doomed = await times(WORKERS - SURVIVORS, () =>
      startWorker({ rows: random.integer(1, 300), ms: random.integer(0, 40) }),
    );
    const kills = Promise.all(doomed.map((child) => once(child, 'exit')));

    async function produce(account) {
      const [producer, own, committed] = [
        await openProducer(inbox.connection),
        new Random(SEED + account),
        [],
      ];
      for (let turn = 0; turn < TRANSACTIONS; turn += 1) {
        const entries = Array.from(
          { length: own.integer(1, 300) },
          (_, index) => `${account}-${turn}-${index}`,
        );
        const rowOf = (entry) => ({
          name: 'Entry',
          args: { account, entry },
          unique_key: own.chance(0.1) ? entry : null,
        });
        await producer.query(database === 'sqlite' ? 'begin immediate' : 'begin');
        for (let at = 0; at < entries.length; at += 60)
          await producer.insert(...entries.slice(at, at + 60).map(rowOf));
        const commits = own.chance(0.8);
        await producer.query(commits ? 'commit' : 'rollback');
        if (commits) committed.push(...entries);
      }
      return committed;
    }
    const [committed] = await Promise.all([times(PRODUCERS, produce), kills]);
    await times(SURVIVORS, () => startWorker());
    await inbox.emptied();

    const jobs = (await inbox.query('select body from kinetis_queue_jobs order by seq')).map(({ body }) =>
      JSON.parse(body),
    );
    const entriesOf = (account) =>
      jobs.flatMap(({ args: { data } }) => (data.account === account ? data.entry : []));
    expect(committed.map((_, account) => entriesOf(account))).toEqual(committed);
    const statuses = await inbox.query("select name from kinetis_queue_state_records where kind = 'job'");
    expect(statuses).toHaveLength(jobs.length);
  },
);
