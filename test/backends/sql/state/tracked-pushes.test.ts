import { expect, it } from 'vitest';
import type { Commit } from '../../../../lib/contract/index.js';
import { DEADLINE_MS } from '../../../support/eventually.js';
import { openBackend } from '../../../support/sql/files.js';
import { CLAIM, describeOnEachDatabase, migratedDatabase, trackedJob } from '../../../support/sql/state.js';

const [APPLIED, CONFLICT] = [{ status: 'applied' }, { status: 'conflict' }];

const many = (length: number): Commit[] => Array.from({ length }, () => trackedJob());
const idOf = ({ store }: Commit): string => store[0].id;

function withPut(push: Commit, put: object): Commit {
  return { ...push, writes: push.writes.map((write) => ({ ...write, put: { ...write.put, ...put } })) };
}

describeOnEachDatabase('tracked pushes without options', (driver) => {
  async function open() {
    const { connection, database } = await migratedDatabase(driver);
    const backend = await openBackend({ connection, acquireTimeoutMs: DEADLINE_MS });
    const session = <T>(work: Parameters<typeof database.executor.session<T>>[1]) =>
      database.executor.session({ acquireTimeoutMs: DEADLINE_MS }, work);
    return {
      backend,
      session,
      pushEach: (pushes: readonly Commit[]) => Promise.all(pushes.map((push) => backend.commit(push))),
      recordsOf: async (pushes: readonly Commit[]) =>
        (await backend.stateStore().read('job', pushes.map(idOf))).records,
      readyIds: async () =>
        (await backend.listJobs({ queue: 'mail', state: 'ready', limit: 100 })).jobs.map(({ id }) => id),
    };
  }

  it.for([1, 2, 60])('keep their order, bodies and records (%i at once)', async (count) => {
    const { backend, pushEach, recordsOf } = await open();
    const texts = ['', `{"a,b'\\ null €😀`, 'x\u001Ey', 'NULL'];
    const textOf = (index: number): string => texts[(count + index) % texts.length];
    const pushes = Array.from({ length: count }, (_, index) =>
      withPut(trackedJob({ body: textOf(index + 1) }), { value: textOf(index) }),
    );
    const outcomes = await pushEach(pushes);
    expect(await recordsOf(pushes)).toEqual(
      pushes.map((push, index) => ({
        name: idOf(push),
        version: 'new',
        value: textOf(index),
        updatedAt: outcomes[index].now,
      })),
    );
    const items = await backend.reserve(['mail'], count, { claim: CLAIM });
    expect(items.map(({ body }) => body)).toEqual(pushes.map(({ store }) => store[0].body));
  });

  it('keep what makes one of their records different', async () => {
    const { backend, pushEach, recordsOf, session } = await open();
    const differences = [
      { version: 'other' },
      { expires: { inMs: 1e10 } },
      { expires: undefined },
      { due: { inMs: 0 } },
      { due: { at: 1 } },
      { listed: { group: 'group', position: 1 } },
    ];
    for (const put of differences) await pushEach([trackedJob(), withPut(trackedJob(), put)]);
    const columns = 'version, expires_at - updated_at, due_at is null, due_at = 1, list_group';
    const kinds = await session(({ all }) =>
      all(`select 1 from kinetis_queue_state_records group by ${columns}`),
    );
    expect(kinds).toHaveLength(1 + differences.length);

    const [first, second, third] = many(3);
    await pushEach([trackedJob(), { ...first, writes: second.writes }]);
    await pushEach([trackedJob(), { ...third, writes: [{ ...third.writes[0], kind: 'other' }] }]);
    expect(await recordsOf([first, second, third])).toMatchObject([null, { version: 'new' }, null]);
    expect(await backend.count('mail')).toMatchObject({ ready: 2 * differences.length + 4 });
  });

  it.for([3, 60])('conflict only for the job that has a record (%i at once)', async (count) => {
    const { pushEach, readyIds } = await open();
    const [known, first, ...others] = many(count);
    expect(await pushEach([known])).toMatchObject([APPLIED]);
    expect(await pushEach([known])).toEqual([CONFLICT]);
    expect(await pushEach([first, known, ...others])).toMatchObject([
      APPLIED,
      CONFLICT,
      ...others.map(() => APPLIED),
    ]);
    expect(await readyIds()).toEqual([known, first, ...others].map(idOf));
  });

  it('store a job once if it is pushed twice in one tick', async () => {
    const { pushEach, readyIds } = await open();
    const twice = trackedJob();
    expect(await pushEach([twice, twice])).toMatchObject([APPLIED, CONFLICT]);
    expect(await readyIds()).toEqual([idOf(twice)]);
  });

  it.for([1, 60])('replace an expired record (%i at once)', async (count) => {
    const { backend, pushEach, recordsOf, readyIds } = await open();
    const pushes = many(count);
    await backend.commit({ writes: withPut(pushes[0], { version: 'old', expires: { at: 1 } }).writes });
    expect(await pushEach(pushes)).toMatchObject(pushes.map(() => APPLIED));
    expect(await recordsOf(pushes)).toMatchObject(pushes.map(() => ({ version: 'new' })));
    expect(await readyIds()).toEqual(pushes.map(idOf));
  });

  if (driver === null) return;

  it('wait alone for a record that an open transaction has created', async () => {
    const { backend, session, readyIds } = await open();
    const [held, free] = many(2);
    const { waiting } = await session(async ({ run }) => {
      await run('begin');
      await run(
        'insert into kinetis_queue_state_records (kind, name, version, updated_at, value) ' +
          `values ('job', '${idOf(held)}', 'other', 1, '')`,
      );
      const blocked = backend.commit(held);
      expect(await backend.commit(free)).toMatchObject(APPLIED);
      await run('rollback');
      return { waiting: blocked };
    });
    expect(await waiting).toMatchObject(APPLIED);
    expect(await readyIds()).toEqual([free, held].map(idOf));
  });
});
