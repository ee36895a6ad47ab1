import * as v from 'valibot';
import { describe, expect, it } from 'vitest';
import { defineJob, memory } from '../../../lib/index.js';
import { deferred, waitFor } from '../../support/eventually.js';
import { DATABASES, openInbox, openProducer, SERVERS } from './inbox-fixture.js';

const Reindex = defineJob('Reindex');
const WITH_STATE = { stateStore: true };
const change = (version, columns = {}) => ({
  name: 'Reindex',
  args: { version },
  unique_key: 'product',
  on_duplicate: 'replace',
  ...columns,
});
const versions = (jobs) => jobs.map(({ data }) => data.version);

/** Runs the jobs of all rows, and returns their versions. */
async function runAll(inbox, keys = ['product'], connections = undefined) {
  await inbox.emptied();
  const { queue } = await inbox.connect([], connections);
  const jobs = [];
  for (const key of keys) jobs.push(await queue.find(key));
  await inbox.work([Reindex], {}, connections);
  for (const job of jobs) await job.result();
  return versions(inbox.runs.map(({ job }) => job));
}

describe.for(DATABASES)('on_duplicate on %s', (database) => {
  it('runs the last change after a job that was running', async () => {
    const inbox = await openInbox(database, WITH_STATE);
    const [started, release] = [[], deferred()];
    const app = await inbox.connect();
    app.handle(Reindex, ({ data }) => started.push(data.version) && release.promise);
    await app.workers.start({ concurrency: 2 });
    await inbox.insert(change(1));
    await waitFor('the first job', () => started.length > 0);
    await inbox.insert(change(2), change(3), change(4, { on_duplicate: 'drop' }));
    await inbox.emptied();
    release.resolve();
    await waitFor('the second job', () => started.length > 1);
    expect(started).toEqual([1, 3]);
  });

  it(
    'lets the last row of each key win, with ten workers and several batches',
    { tags: database === 'sqlite' ? [] : ['release'] },
    async () => {
      const inbox = await openInbox(database, { ...WITH_STATE, poolSize: 2 });
      for (let count = 0; count < 10; count += 1) await inbox.work([Reindex], { queues: ['other'] });
      for (let first = 0; first < 120; first += 6) {
        const rows = Array.from({ length: 6 }, (_, n) => change(first + n, { unique_key: `key-${n % 2}` }));
        await inbox.insert(...rows);
      }
      expect((await runAll(inbox, ['key-0', 'key-1'])).toSorted()).toEqual([118, 119]);
    },
  );

  it('fails a row without a state store, and keeps the column through the retry', async () => {
    const inbox = await openInbox(database);
    await inbox.insert(change(1, { on_duplicate: null }), change(2));
    const old = await inbox.work([Reindex], { queues: ['other'] });
    const [failed] = await inbox.failed(old);
    expect(failed.message).toContain('stateStore');
    await old.close();
    await (await inbox.connect()).admin.failed.retry(failed.id);
    await inbox.work([Reindex], { queues: ['other'] }, inbox.backend(WITH_STATE));
    expect(await runAll(inbox, ['product'], inbox.backend(WITH_STATE))).toEqual([2]);
  });

  it('deletes a row that waits for a deploy when a later row replaces it', async () => {
    const inbox = await openInbox(database, WITH_STATE);
    const Strict = defineJob('Reindex', { schema: v.object({ version: v.number() }) });
    const others = [{ unique_key: 'other' }, { queue: 'other' }];
    await inbox.insert(change('old'), ...others.map((columns) => change('kept', columns)));
    await inbox.work([Strict]);
    await inbox.logged('inbox.postponed');
    await inbox.insert(change(2), change('newer'));
    await inbox.ran(1);
    const rows = await inbox.query('select args from kinetis_queue_inbox order by id');
    expect(rows.map(({ args }) => JSON.parse(args).version)).toEqual(['kept', 'kept', 'newer']);
  });
});

it.for(SERVERS)(
  'on %s, a replacement keeps its place next to a row whose key is locked',
  async (database) => {
    const inbox = await openInbox(database, WITH_STATE);
    const slow = await openProducer(inbox.connection);
    const { queue } = await inbox.work([Reindex], { queues: ['other'] });
    await slow.query('begin');
    await queue.push(new Reindex({}), { uniqueKey: 'locked', transaction: slow.client });
    await inbox.insert(change(0, { unique_key: 'locked', on_duplicate: null }), change(1), change(2));
    await waitFor('the replacements', async () => (await inbox.waiting()) === 1);
    await slow.query('rollback');
    await inbox.query('delete from kinetis_queue_inbox');
    expect(await runAll(inbox)).toEqual([2]);
  },
);

describe('on_duplicate', { tags: ['no-server'] }, () => {
  it.for([
    ['an unknown value', { on_duplicate: 'hunter2' }, 'on_duplicate'],
    ['join', { on_duplicate: 'join' }, 'on_duplicate'],
    ['no key', { unique_key: null }, 'unique_key'],
  ])('fails a row with %s at once, and continues', async ([, columns, field]) => {
    const inbox = await openInbox('sqlite', WITH_STATE);
    await inbox.insert(change(1, columns), change(2));
    const [{ message }] = await inbox.failed(await inbox.work([Reindex]));
    expect(message).toContain(field);
    expect(message).not.toContain('hunter2');
    expect(versions(await inbox.ran(1))).toEqual([2]);
  });

  it("uses the job's own key", async () => {
    class Keyed extends defineJob('Reindex') {
      uniqueKey(): string {
        return 'product';
      }
    }
    const inbox = await openInbox('sqlite', WITH_STATE);
    await inbox.insert(change(1, { unique_key: null }), change(2, { unique_key: null }));
    await inbox.work([Keyed], { queues: ['other'] });
    expect(await runAll(inbox)).toEqual([2]);
  });

  it("replaces a broker's job if the state store is its outbox, and otherwise fails the row", async () => {
    const inbox = await openInbox();
    await inbox.insert(change(1), change(2));
    const connectionsWith = (stateStore) => ({
      default: memory({ outbox: 'db', stateStore }),
      db: inbox.backend(),
    });
    const old = await inbox.work([Reindex], {}, connectionsWith(true));
    const operator = await inbox.connect();
    expect((await inbox.failed(operator, 2))[0].message).toContain("stateStore: 'db'");
    await old.close();
    await operator.admin.failed.retryAll();
    await inbox.work([Reindex], {}, connectionsWith('db'));
    expect(versions(await inbox.ran(1))).toEqual([2]);
  });
});
