import assert from 'node:assert/strict';
import {
  hasStateStore,
  MAX_STATE_BYTES,
  type QueueBackend,
  type StatePut,
  type StateRecord,
  type StateStore,
  type StateWrite,
} from '../../contract/index.js';
import { type ConformanceCase, type Needs, SECOND, topic } from './conformance-case.js';
import { allPages, at, expectEach, expectInvalid, expectSame } from './expect.js';
import type { Session } from './session.js';

const PAST = { at: 1 };
export const HOUR_MS = 3_600_000;

export function stateStoreOf(backend: QueueBackend): StateStore {
  assert.ok(hasStateStore(backend), 'The capability stateStore needs the method stateStore().');
  return backend.stateStore();
}

/** A state store, with a kind that only this case uses. */
class Records {
  readonly store: StateStore;

  constructor(
    backend: QueueBackend,
    readonly kind: string,
  ) {
    this.store = stateStoreOf(backend);
  }

  write(name: string, ifVersion: string | null, put: Partial<StatePut> | null = {}): StateWrite {
    return { kind: this.kind, name, ifVersion, put: put && { version: 'v1', value: name, ...put } };
  }

  async expectWrites(writes: readonly StateWrite[], expected = writes.map(() => 'applied')): Promise<void> {
    expectEach(await this.store.write(writes), 'status', expected);
  }

  create(names: readonly string[], put: (index: number) => Partial<StatePut> = () => ({})): Promise<void> {
    return this.expectWrites(names.map((name, index) => this.write(name, null, put(index))));
  }

  async values(...names: string[]): Promise<(string | null)[]> {
    return (await this.store.read(this.kind, names)).records.map((record) => record?.value ?? null);
  }

  async lease(limit: number, leaseMs = HOUR_MS): Promise<string[]> {
    return namesOf((await this.store.claimDue(this.kind, { limit, leaseMs })).records).toSorted();
  }

  /** The names of a whole group. */
  listed(group: string): Promise<string[]> {
    return allPages(
      (page) => this.store.list(this.kind, group, page),
      ({ records }) => namesOf(records),
    );
  }
}

function namesOf(records: readonly StateRecord[]): string[] {
  return records.map(({ name }) => name);
}

function numbered(count: number): string[] {
  return Array.from({ length: count }, (_, index) => String(index).padStart(4, '0'));
}

function stateCase(
  title: string,
  body: (records: Records, session: Session) => Promise<void>,
  needs: Needs = {},
): ConformanceCase {
  return topic('state', { stateStore: true })(title, needs, (session) =>
    body(new Records(session.backend, session.queue), session),
  );
}

export const stateCases = [
  stateCase('a record is read as it was written, with the time of the write', async (records) => {
    await records.store.connect();
    const before = await records.store.read(records.kind, []);
    const outcome = at(await records.store.write([records.write('a', null)]), 0);
    assert.ok(outcome.status === 'applied', 'The write must be applied.');
    const after = await records.store.read(records.kind, ['missing', 'a', 'a']);
    const record = { name: 'a', version: 'v1', value: 'a', updatedAt: outcome.now };
    expectSame(
      after.records.map((each) => each && { ...each }),
      [null, record, record],
      'read()',
    );
    assert.ok(before.now <= outcome.now && outcome.now <= after.now, 'All times must come from one clock.');
  }),
  stateCase('a write needs the current version, and a conflict returns the record', async (records) => {
    await records.create(['a', 'b', 'c', 'd', 'e']);
    const outcomes = await records.store.write([
      records.write('a', null, { value: 'new' }),
      records.write('b', 'V1', { value: 'new' }),
      records.write('c', 'v1', { version: 'v2', value: 'new' }),
      records.write('d', 'v0', null),
      records.write('e', 'v1', null),
      records.write('f', 'v1'),
      records.write('g', 'v1', null),
    ]);
    const seen = outcomes.map((each) =>
      each.status === 'conflict' ? (each.current?.value ?? null) : each.status,
    );
    expectSame(seen, ['a', 'b', 'applied', 'd', 'applied', null, null], 'write()');
    expectSame(await records.values(...'abcdefg'), ['a', 'b', 'new', 'd', null, null, null], 'read()');
  }),
  stateCase('kinds and names are compared exactly', async (records, session) => {
    const names = ['a', 'A', 'a ', '{a}', "'; -- ? $1 :a %_\\", 'n'.repeat(200)];
    const other = new Records(session.backend, `${records.kind}:{K}`.padEnd(100, 'k'));
    await records.expectWrites([
      ...names.map((name) => records.write(name, null)),
      other.write('a', null, { value: 'other' }),
    ]);
    expectSame(await records.values(...names), names, 'read()');
    expectSame(await other.values('a', 'A'), ['other', null], 'another kind');
  }),
  stateCase('values are stored unchanged', async (records) => {
    const values = [
      '',
      ' 1.0 ',
      '{"a":[]}',
      '\u{1f600} \' " \\ \\u0000 \n ? $1 :a |',
      'a\u001Eb',
      'é'.repeat(MAX_STATE_BYTES / 2),
    ];
    await records.create(numbered(values.length), (index) => ({ value: at(values, index) }));
    expectSame(await records.values(...numbered(values.length)), values, 'read()');
  }),
  stateCase('a write that notifies is stored, whether or not anything listens', async (records) => {
    const listening = new AbortController();
    await records.create(['a'], () => ({ value: '', notifies: true }));
    await records.store.listen?.(() => undefined, listening.signal);
    await records.create(['b'], () => ({ notifies: true })).finally(() => listening.abort());
    expectSame(await records.values('a', 'b'), ['', 'b'], 'read()');
  }),
  stateCase('one call writes and reads a thousand records, or none', async (records) => {
    await records.expectWrites([]);
    await records.create(numbered(1_000));
    expectSame(await records.values(...numbered(1_000)), numbered(1_000), 'read()');
  }),
  stateCase(
    'exactly one of several competing writes is applied',
    async (records, session) => {
      const other = new Records((await session.second()).backend, records.kind);
      const names = numbered(20);
      for (const [ifVersion, version] of [
        [null, 'v1'],
        ['v1', 'v2'],
      ] as const) {
        const calls = [records, other, records, other].map(async (writer, turn) => {
          const order = turn % 2 === 0 ? names : names.toReversed();
          const outcomes = await writer.store.write(
            order.map((name) => writer.write(name, ifVersion, { version, value: `${turn}` })),
          );
          return order.flatMap((name, index) =>
            at(outcomes, index).status === 'applied' ? [`${name}=${turn}`] : [],
          );
        });
        const applied = (await Promise.all(calls)).flat().toSorted();
        expectSame(
          applied,
          (await records.values(...names)).map((value, index) => `${names[index]}=${value}`),
          'the applied writes',
        );
      }
    },
    SECOND,
  ),

  // Expiry and due times.
  stateCase('an expired record is absent for every operation', async (records) => {
    const listed = { group: 'g', position: 0 };
    await records.create(['a', 'b'], () => ({ expires: PAST, due: PAST, listed }));
    await records.create(['c'], () => ({ expires: { inMs: HOUR_MS }, due: PAST, listed }));
    expectSame(await records.values('a', 'c'), [null, 'c'], 'read()');
    expectSame(await records.listed('g'), ['c'], 'list()');
    expectSame(await records.lease(5), ['c'], 'claimDue()');
    await records.expectWrites([records.write('a', 'v1'), records.write('b', null)], ['conflict', 'applied']);
    expectSame(
      [await records.listed('g'), await records.lease(5)],
      [['c'], []],
      'a record that was created again',
    );
  }),
  stateCase('removeExpired() deletes only expired records', async (records) => {
    const listed = { group: 'g', position: 0 };
    await records.create(numbered(25), () => ({ expires: { inMs: 0 }, listed }));
    await records.create(['later', 'never'], () => ({ expires: { inMs: HOUR_MS }, listed }));
    await records.expectWrites([records.write('never', 'v1', { version: 'v2', listed })]);
    // Other cases may share the store, and remove or add expired records.
    for (let calls = 0; (await records.store.count(records.kind, 'g')) > 2; calls += 1) {
      assert.ok(calls < 1_000, 'removeExpired() must delete expired records.');
      assert.ok((await records.store.removeExpired(10)) <= 10, 'removeExpired() must not exceed its limit.');
    }
    expectSame(await records.listed('g'), ['later', 'never'], 'list()');
  }),
  stateCase('claimDue() leases the due records of one kind, up to its limit', async (records, session) => {
    const other = new Records(session.backend, session.anotherQueue());
    await other.create(['other'], () => ({ due: PAST }));
    await records.create(numbered(5), () => ({ due: { inMs: 0 } }));
    await records.create(['later', 'never'], (index) => (index === 0 ? { due: { inMs: HOUR_MS } } : {}));
    const first = await records.lease(3);
    expectSame(
      [first.length, [...first, ...(await records.lease(9))].toSorted()],
      [3, numbered(5)],
      'claimDue()',
    );
    expectSame(await records.lease(9), [], 'leased records');
  }),
  stateCase('readDue(), if the store has it, returns due records and leaves them due', async (records) => {
    const { store, kind } = records;
    if (store.readDue === undefined) return;
    await records.create(['leased'], () => ({ due: PAST }));
    await records.lease(1);
    await records.create(['expired', 'expired too'], () => ({ due: PAST, expires: PAST }));
    await records.create(numbered(5), () => ({ due: { inMs: 0 } }));
    await records.create(['later', 'never'], (index) => (index === 0 ? { due: { inMs: HOUR_MS } } : {}));
    expectSame((await store.readDue(kind, 2)).records.length, 2, 'readDue() with a limit');
    expectSame(namesOf((await store.readDue(kind, 9)).records).toSorted(), numbered(5), 'readDue()');
    expectSame(await records.lease(9), numbered(5), 'claimDue() afterwards');
  }),
  stateCase('a lease ends, and changes neither version nor time', async (records) => {
    await records.create(['a'], () => ({ due: PAST }));
    const before = (await records.store.read(records.kind, ['a'])).records;
    expectSame(await records.lease(1, 0), ['a'], 'the first lease');
    expectSame(
      (await records.store.claimDue(records.kind, { limit: 1, leaseMs: HOUR_MS })).records,
      before,
      'the second lease',
    );
    expectSame((await records.store.read(records.kind, ['a'])).records, before, 'read()');
  }),
  stateCase('a write replaces the due time, and a delete removes it', async (records) => {
    await records.create(['cleared', 'deleted', 'again'], () => ({ due: PAST }));
    await records.lease(3, 0);
    await records.expectWrites([
      records.write('cleared', 'v1', { version: 'v2' }),
      records.write('deleted', 'v1', null),
      records.write('again', 'v1', { version: 'v2', due: PAST }),
    ]);
    expectSame(await records.lease(9), ['again'], 'claimDue()');
  }),
  stateCase('claimDue() reports the next due time', async ({ store, kind }, session) => {
    const options = { limit: 1, leaseMs: HOUR_MS };
    const { now, nextDueAt } = await store.claimDue(kind, options);
    expectSame(nextDueAt, null, 'an empty kind');
    await new Records(session.backend, kind).create(numbered(20), (index) => ({
      due: { at: now + HOUR_MS + index },
    }));
    expectSame((await store.claimDue(kind, options)).nextDueAt, now + HOUR_MS, 'nextDueAt');
  }),
  stateCase(
    'competing calls of claimDue() never share a record',
    async (records, session) => {
      const other = new Records((await session.second()).backend, records.kind);
      await records.create(numbered(60), () => ({ due: PAST }));
      const leased = await Promise.all([records, other, records, other].map((each) => each.lease(10)));
      expectSame(
        [...leased.flat(), ...(await records.lease(60))].toSorted(),
        numbered(60),
        'the leased records',
      );
    },
    SECOND,
  ),

  // Listed groups.
  stateCase('a group is listed by position and then by name', async (records) => {
    const names = ['z', 'y', 'B', 'a', 'a-', 'b', 'c', 'd', 'x'];
    const positions = [-1_800_000_000_001, -1_800_000_000_000, 0, 0, 0, 0, 0, 0, 9];
    await records.create(names.toReversed(), (index) => ({
      listed: { group: 'g', position: at(positions.toReversed(), index) },
    }));
    await records.create(['other'], () => ({ listed: { group: 'G', position: 0 } }));
    expectSame(await records.listed('g'), names, 'list()');
    expectSame(await records.store.count(records.kind, 'g'), names.length, 'count()');
    await expectInvalid(() => records.store.list(records.kind, 'g', { limit: 1, cursor: 'not a cursor' }));
  }),
  stateCase('a write moves a record between groups', async (records) => {
    await records.create(['moved', 'unlisted', 'deleted', 'kept'], () => ({
      listed: { group: 'g', position: 0 },
    }));
    await records.expectWrites([
      records.write('moved', 'v1', { version: 'v2', listed: { group: 'h', position: 0 } }),
      records.write('unlisted', 'v1', { version: 'v2' }),
      records.write('deleted', 'v1', null),
    ]);
    expectSame([await records.listed('g'), await records.listed('h')], [['kept'], ['moved']], 'list()');
    expectSame(await records.store.count(records.kind, 'g'), 1, 'count()');
  }),
  stateCase('trim() deletes from the end of one group', async (records) => {
    const { store, kind } = records;
    await records.create(numbered(30), (index) => ({
      listed: { group: 'g', position: Math.floor(index / 4) },
      due: PAST,
    }));
    await records.create(['other'], () => ({ listed: { group: 'h', position: 99 } }));
    expectSame(await store.trim(kind, 'g', { keep: 5, limit: 20 }), 20, 'a trim that reaches its limit');
    expectSame(await records.listed('g'), numbered(10), 'list()');
    expectSame(await store.trim(kind, 'g', { keep: 5, limit: 20 }), 5, 'a second trim');
    expectSame(await store.trim(kind, 'g', { keep: 5, limit: 20 }), 0, 'a third trim');
    expectSame(await records.values('0004', '0005', 'other'), ['0004', null, 'other'], 'read()');
    expectSame(await records.lease(99), numbered(5), 'claimDue()');
  }),
];
