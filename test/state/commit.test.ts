import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type {
  BrowsingBackend,
  ClaimedItem,
  Commit,
  BuiltInBackend,
  NewJob,
  BuiltInStateStore,
  StatePut,
  StateWrite,
} from '../../lib/contract/index.js';
import { Job } from '../../lib/jobs/index.js';
import type { PushOptions } from '../../lib/queue/index.js';
import { testBackendContext } from '../../lib/testing.js';
import { idOf, newJob, SETTLEMENTS } from '../support/backends/jobs.js';
import { FeatureFixture } from '../support/feature-fixture.js';
import { BACKENDS } from '../support/feature-sites.js';
import { isTested } from '../support/servers.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

type Backend = BuiltInBackend & BrowsingBackend & { stateStore(): BuiltInStateStore };

const KEY = 'a'.repeat(64);
const OTHER_KEY = 'b'.repeat(64);
const worker = `o'hara "é" \\ %1`;
const CLAIM = { run: 'run-1', startedAt: 1_700_000_000_000, claimMs: 60_000, worker, appVersion: 'v7' };

/** Eight connections to one server. `backend` is the first of them. */
let connections: Backend[];
let backend: Backend;
/** Each test has its own queue, and its own kind of records. */
let queue: string;
let kind: string;

const job = (shape: Parameters<typeof newJob>[0] = {}) => newJob({ queue, ...shape });
const check = (name: string, ifVersion: string | null) => ({ kind, name, ifVersion });
function write(name: string, from: string | null, to: string | null, put?: Partial<StatePut>): StateWrite {
  return { ...check(name, from), put: to === null ? null : { version: to, value: `value ${to}`, ...put } };
}

const commit = async (change: Partial<Commit>, on = backend) =>
  (await on.commit({ writes: [], ...change })).status;
const versions = async (...names: string[]) =>
  (await backend.stateStore().read(kind, names)).records.map((record) => record?.version ?? null);
const reserveIds = async () => (await backend.reserve([queue], 100)).map(idOf);
const create = (...names: string[]) =>
  backend.stateStore().write(names.map((name) => write(name, null, '1')));

async function reserved(stored = job()): Promise<NewJob & { receipt: unknown }> {
  await backend.store([stored]);
  const [item] = await backend.reserve([queue], 1);
  expect(idOf(item!)).toBe(stored.id);
  return { ...stored, receipt: item!.receipt };
}

function singleCommits(): void {
  it('creates, updates and deletes records, and stores jobs in order', async () => {
    await create('updated', 'deleted', 'checked');
    const store = [job(), job({ uniqueKey: KEY }), job()];
    const put = { value: `'"\\\n\t é😀`, due: { at: 1 }, listed: { group: 'group', position: 1 } };
    const outcome = await backend.commit({
      writes: [write('created', null, '2', put), write('updated', '1', '2'), write('deleted', '1', null)],
      // Callers also pass writes as checks, which must not be applied.
      checks: [write('checked', '1', null), write('absent', null, '2', { expires: { inMs: 60_000 } })],
      store,
    });
    const { records } = await backend.stateStore().list(kind, 'group', { limit: 5 });
    expect(outcome).toEqual({ status: 'applied', now: records[0]?.updatedAt });
    expect(records).toMatchObject([{ name: 'created', version: '2', value: put.value }]);
    expect(await backend.stateStore().claimDue(kind, { limit: 5, leaseMs: 1 })).toMatchObject({ records });
    expect(await versions('updated', 'deleted', 'checked', 'absent')).toEqual(['2', null, '1', null]);
    expect(await reserveIds()).toEqual(store.map(({ id }) => id));
  });

  it.for<[string, () => Partial<Commit>]>([
    ['creates an existing record', () => ({ writes: [write('other', null, '2')] })],
    ['updates another version', () => ({ writes: [write('other', '0', '2')] })],
    ['updates an absent record', () => ({ writes: [write('absent', '1', '2')] })],
    ['deletes another version', () => ({ writes: [write('other', '0', null)] })],
    ['checks another version', () => ({ checks: [check('other', '0')] })],
    ['checks the version of an absent record', () => ({ checks: [check('absent', '1')] })],
    ['checks that an existing record is absent', () => ({ checks: [check('other', null)] })],
  ])('changes nothing if it %s', async ([, conflict]) => {
    await create('a', 'b', 'other');
    const [{ receipt }, waiting] = [await reserved(job({ uniqueKey: KEY })), job()];
    await backend.store([waiting]);
    const { writes = [], checks } = conflict();
    const valid = [write('a', '1', '2'), write('b', '1', null), write('c', null, '2')];
    for (const jobs of [
      {},
      { store: [job()] },
      { store: [job({ uniqueKey: KEY })] },
      { remove: waiting, store: [job()] },
      { settle: receipt },
    ]) {
      for (const all of [writes, [...valid, ...writes]])
        expect(await backend.commit({ writes: all, checks, ...jobs })).toEqual({ status: 'conflict' });
    }
    expect(await versions('a', 'b', 'c', 'other', 'absent')).toEqual(['1', '1', null, '1', null]);
    expect(await reserveIds()).toEqual([waiting.id]);
    expect(await commit({ writes: valid, settle: receipt })).toBe('applied');
  });

  it('changes nothing if the job to remove is reserved or gone', async () => {
    for (const remove of [await reserved(), job()])
      expect(await commit({ writes: [write('a', null, '1')], remove, store: [job()] })).toBe('conflict');
    expect(await versions('a')).toEqual([null]);
    expect(await backend.count(queue)).toMatchObject({ ready: 0, reserved: 1 });
  });

  it('names the jobs whose keys are held, and changes nothing', async () => {
    await reserved(job({ uniqueKey: KEY }));
    const [remove, duplicate, free] = [job(), job({ uniqueKey: KEY }), job({ uniqueKey: OTHER_KEY })];
    await backend.store([remove]);
    for (const jobs of [{ store: [duplicate] }, { remove, store: [job(), free, duplicate] }]) {
      const outcome = await backend.commit({ writes: [write('a', null, '1')], ...jobs });
      expect(outcome).toEqual({ status: 'conflict', duplicates: [duplicate.id] });
    }
    expect(await versions('a')).toEqual([null]);
    expect(await commit({ store: [free] })).toBe('applied');
    expect(await reserveIds()).toEqual([remove.id, free.id]);
  });

  it('treats an expired record as absent', async () => {
    await backend.stateStore().write([write('a', null, '1', { expires: { at: 1 } })]);
    expect(await commit({ writes: [write('a', '1', '2')], store: [job()] })).toBe('conflict');
    expect(await commit({ checks: [check('a', '1')], store: [job()] })).toBe('conflict');
    expect(await commit({ checks: [check('a', null)], store: [job()] })).toBe('applied');
    expect(await commit({ writes: [write('a', null, '3')], store: [job()] })).toBe('applied');
    expect(await versions('a')).toEqual(['3']);
    expect(await reserveIds()).toHaveLength(2);
  });

  it.for<[string, Parameters<typeof newJob>[0], string?]>([
    ['ready', {}],
    ['delayed', { delaySeconds: 600 }],
    ['prioritized', { priority: 5 }],
    ['large', { args: { text: 'é'.repeat(100_000) } }],
    ['grouped', {}, 'tenant'],
    ['delayed and grouped', { delaySeconds: 600 }, 'tenant'],
  ])('passes a key from a %s job to its replacement, and frees it with the ack', async ([, shape, group]) => {
    const keyed = (changes = {}): NewJob => {
      const made = job({ ...shape, uniqueKey: KEY, ...changes });
      const body = group && JSON.stringify({ ...JSON.parse(made.body), group, requires: ['group'] });
      return { ...made, group, body: body ?? made.body };
    };
    const [first, second] = [keyed(), keyed({ delaySeconds: 0 })];
    expect(await commit({ writes: [write('a', null, '1')], store: [first] })).toBe('applied');
    expect(await backend.count(queue)).toMatchObject(first.delaySeconds ? { delayed: 1 } : { ready: 1 });
    expect(await commit({ writes: [write('a', '1', '2')], remove: first, store: [second] })).toBe('applied');
    expect(await backend.store([keyed()])).toEqual([{ status: 'duplicate' }]);
    const items = await backend.reserve([queue], 5);
    expect(items.map((item) => [item.body, item.group])).toEqual([[second.body, group]]);
    expect(await commit({ writes: [write('a', '2', null)], settle: items[0]!.receipt })).toBe('applied');
    expect(await backend.count(queue)).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
    expect(await backend.store([keyed()])).toEqual([{ status: 'applied' }]);
  });

  it('removes a job from one queue and stores jobs in others', async () => {
    const [remove, others] = [job({ uniqueKey: KEY }), [`${queue}-a`, `${queue}-b`]];
    await backend.store([remove]);
    const store = others.map((name) => job({ queue: name }));
    const status = await commit({ writes: [write('a', null, '1')], remove, store });
    const found = [status, await versions('a'), await reserveIds()];
    if (backend.driver === 'redis') return expect(found).toEqual(['unsupported', [null], [remove.id]]);
    expect(found).toEqual(['applied', ['1'], []]);
    for (const each of store) expect((await backend.reserve([each.queue], 5)).map(idOf)).toEqual([each.id]);
    expect(await commit({ store: [job({ uniqueKey: KEY })] })).toBe('applied');
  });

  it('writes nothing with the ack of a delivery that has ended', async () => {
    await create('a');
    const { receipt } = await reserved();
    await backend.settle([SETTLEMENTS.release(receipt)]);
    const [again] = await backend.reserve([queue], 1);
    expect(await commit({ writes: [write('a', '1', 'stale')], settle: receipt })).toBe('conflict');
    expect(await commit({ writes: [write('a', '1', '2')], settle: again!.receipt })).toBe('applied');
    expect(await commit({ writes: [write('a', '2', 'twice')], settle: again!.receipt })).toBe('conflict');
    expect(await versions('a')).toEqual(['2']);
  });
}

function commitsOfOneTick(): void {
  it('fails no other commit of its tick', async () => {
    await create('a', 'b', 'c');
    const [held, acked, stored] = [await reserved(job({ uniqueKey: KEY })), await reserved(), job()];
    const statuses = await Promise.all([
      commit({ writes: [write('a', '0', '2')], settle: held.receipt }),
      commit({ writes: [write('b', '1', '2')], settle: acked.receipt }),
      commit({ writes: [write('c', null, '2')], store: [job()] }),
      commit({ writes: [write('d', null, '2')], store: [stored] }),
      commit({ writes: [write('e', null, '2')], store: [job({ uniqueKey: KEY })] }),
    ]);
    expect(statuses).toEqual(['conflict', 'applied', 'conflict', 'applied', 'conflict']);
    expect(await versions('a', 'b', 'c', 'd', 'e')).toEqual(['1', '2', '1', '2', null]);
    expect(await backend.count(queue)).toMatchObject({ reserved: 1 });
    expect(await reserveIds()).toEqual([stored.id]);
  });

  it('applies only one of the acks of a tick that write one record', async () => {
    await create('a');
    const jobs = [await reserved(), await reserved()];
    const statuses = await Promise.all(
      jobs.map(({ id, receipt }) => commit({ writes: [write('a', '1', id)], settle: receipt })),
    );
    expect(statuses.toSorted()).toEqual(['applied', 'conflict']);
    expect(await versions('a')).toEqual([jobs[statuses.indexOf('applied')]!.id]);
    expect(await backend.count(queue)).toMatchObject({ reserved: 1 });
  });

  it.for(['applied', 'conflict'])('reserves the next job in the tick of an ack (%s)', async (status) => {
    await create('a', 'checked');
    const [{ receipt }, next, isApplied] = [await reserved(), job(), status === 'applied'];
    await backend.store([next]);
    const checks = [write('checked', '1', null)];
    const ack = commit({ writes: [write('a', isApplied ? '1' : '0', '2')], checks, settle: receipt });
    expect(await Promise.all([ack, reserveIds()])).toEqual([status, [next.id]]);
    expect(await versions('a', 'checked')).toEqual([isApplied ? '2' : '1', '1']);
    expect(await backend.count(queue)).toMatchObject({ reserved: isApplied ? 1 : 2 });
  });
}

/** Repeats a commit that the server refuses, as it does to end a deadlock. */
async function decided(change: Partial<Commit>, on: Backend): Promise<string> {
  const status = await commit(change, on);
  return status === 'refused' ? decided(change, on) : status;
}

function races(): void {
  describe.for(['one tick', 'eight connections'])('among the commits of %s', (who) => {
    /** Each commit also creates a record for its job. Returns the job of the only commit that was applied. */
    async function race(uniqueKey: string | null, change: (id: string) => Partial<Commit>): Promise<NewJob> {
      const jobs = connections.map(() => job({ uniqueKey }));
      const statuses = await Promise.all(
        jobs.map((each, index) => {
          const { writes = [], remove } = change(each.id);
          const on = who === 'one tick' ? backend : connections[index]!;
          return decided({ writes: [write(each.id, null, '1'), ...writes], remove, store: [each] }, on);
        }),
      );
      expect(statuses.filter((status) => status !== 'conflict')).toEqual(['applied']);
      expect(await versions(...jobs.map(({ id }) => id))).toEqual(
        statuses.map((status) => (status === 'applied' ? '1' : null)),
      );
      return jobs[statuses.indexOf('applied')]!;
    }

    it('one creates a record, and one updates it', async () => {
      const ids: string[] = [];
      for (const name of ['a', 'b', 'c']) {
        const first = await race(null, (id) => ({ writes: [write(name, null, id)] }));
        const second = await race(null, (id) => ({ writes: [write(name, first.id, id)] }));
        ids.push(first.id, second.id);
      }
      expect(await reserveIds()).toEqual(ids);
    });

    it('one takes a key, and one replaces its holder', async () => {
      let holder = await race(KEY, () => ({}));
      for (const key of [KEY, KEY, KEY, null, null]) holder = await race(key, () => ({ remove: holder }));
      expect(await reserveIds()).toEqual([holder.id]);
    });
  });

  it('either removes a job or delivers it', async () => {
    for (let round = 0; round < 10; round++) {
      const remove = job();
      await backend.store([remove]);
      const removal = decided({ writes: [write(remove.id, null, '1')], remove }, connections[1]!);
      const [status, ids] = await Promise.all([removal, reserveIds()]);
      expect([ids, await versions(remove.id)]).toEqual(
        status === 'applied' ? [[], ['1']] : [[remove.id], [null]],
      );
    }
  });

  it('does not ack a job whose status changes with the creation of its key record', async () => {
    for (let round = 0; round < 10; round++) {
      const [{ id, receipt }, key] = [await reserved(), `key ${round}`];
      await create(id);
      const statuses = await Promise.all([
        decided({ writes: [write(id, '1', 'acked')], checks: [check(key, null)], settle: receipt }, backend),
        decided({ writes: [write(key, null, '1'), write(id, '1', 'replaced')] }, connections[1]!),
      ]);
      expect(statuses.toSorted()).toEqual(['applied', 'conflict']);
      const isAcked = statuses[0] === 'applied';
      expect(await versions(id, key)).toEqual(isAcked ? ['acked', null] : ['replaced', '1']);
      expect(await commit({ settle: receipt })).toBe(isAcked ? 'conflict' : 'applied');
    }
  });

  it('stores no duplicate while an ack passes its key to a record', async () => {
    for (let round = 0; round < 10; round++) {
      const { id, receipt } = await reserved(job({ uniqueKey: KEY }));
      const statuses = await Promise.all([
        decided({ writes: [write(id, null, 'kept')], settle: receipt }, backend),
        decided({ writes: [write(id, null, 'taken')], store: [job({ uniqueKey: KEY })] }, connections[1]!),
      ]);
      expect(statuses).toEqual(['applied', 'conflict']);
    }
    expect(await reserveIds()).toEqual([]);
  });
}

@Job({ leaseSeconds: 7 })
class LeasedJob {
  handle(): void {}
}

async function push(options: PushOptions = {}, pushed: LeasedJob = new LabelledJob('a'), features = {}) {
  const fixture = new FeatureFixture({ jobs: backend, state: backend }, features);
  // With its own retention, every job has a record.
  const track = { retentionSeconds: 3_600 };
  return (await fixture.queue.push(pushed, { queue, track, ...options }))!;
}

const statusOf = async (id: string) => (await backend.stateStore().read('job', [id])).records[0]!;
const claim = (): Promise<readonly ClaimedItem[]> => backend.reserve([queue], 20, { claim: CLAIM } as object);

function claims(): void {
  it.for<[string, PushOptions, object?]>([
    ['tracked', {}],
    ['keyed', { uniqueKey: 'a' }],
    ['encrypted', {}, { encryption: { keys: [randomBytes(32).toString('base64')] } }],
  ])('claims a new %s job with its reserve', async ([, options, features]) => {
    const id = await push(options, new LabelledJob('a'), features);
    const before = JSON.parse((await statusOf(id)).value);
    const [item] = await claim();
    const { version, value, updatedAt } = await statusOf(id);
    expect([version, updatedAt]).toEqual([CLAIM.run, item!.claimedAt]);
    expect(JSON.parse(value)).toEqual({ ...before, ...CLAIM, state: 'running', attempts: 1 });
  });

  it('claims no job that is redelivered, changed or plain, or has its own lease or an expiry', async () => {
    const redelivered = await push();
    const [first] = await backend.reserve([queue], 1);
    await backend.settle([{ operation: 'release', receipt: first!.receipt, changes: {}, delaySeconds: 0 }]);
    const changed = await push();
    const put = { version: '2', value: (await statusOf(changed)).value, expires: { inMs: 864_000_000 } };
    await backend.stateStore().write([{ kind: 'job', name: changed, ifVersion: 'new', put }]);
    const ids = [
      redelivered,
      changed,
      await push({}, new LeasedJob()),
      await push({ expiresInSeconds: 600 }),
    ];
    await backend.store([job()]);
    const before = await Promise.all(ids.map(statusOf));
    expect((await claim()).map(({ claimedAt }) => claimedAt)).toEqual(Array.from({ length: 5 }));
    expect(await Promise.all(ids.map(statusOf))).toEqual(before);
  });

  it('claims at most one of two copies of a job', async () => {
    const id = await push();
    const { body } = (await backend.findJob(queue, id))!;
    await backend.store([{ ...job(), id, body: String(body) }]);
    const claimed = (await claim()).filter(({ claimedAt }) => claimedAt !== undefined);
    expect(claimed).toHaveLength((await statusOf(id)).version === CLAIM.run ? 1 : 0);
  });
}

function lookUps(hasGroups: boolean): void {
  it('looks up records of several kinds, and leaves out the known versions', async () => {
    const [store, other] = [backend.stateStore(), `${kind}-other`];
    await create('a', 'b', 'c');
    await store.write([
      { ...write('a', null, '2'), kind: other },
      write('old', null, '1', { expires: { at: 1 } }),
    ]);
    const { records, now } = await store.lookUp([
      { kind, name: 'a' },
      { kind: other, name: 'a', knownVersion: '1' },
      ...['a', 'absent', 'old'].map((name) => ({ kind, name, knownVersion: '1' })),
      { kind, name: 'b', knownVersion: '11' },
      { kind, name: 'C' },
    ]);
    const [a, b] = (await store.read(kind, ['a', 'b'])).records;
    expect(records).toEqual([
      a,
      ...(await store.read(other, ['a'])).records,
      'unchanged',
      null,
      null,
      b,
      null,
    ]);
    expect(now).toBeGreaterThanOrEqual(a!.updatedAt);
    expect(await store.lookUp([])).toEqual({ now: expect.any(Number), records: [] });
  });

  if (!hasGroups) return;
  it('looks up any live record of a group', async () => {
    const listed = { group: 'full', position: 1 };
    await backend
      .stateStore()
      .write([
        write('a', null, '1', { listed, expires: { at: 1 } }),
        write('b', null, '1', { listed }),
        write('c', null, '1', { listed }),
      ]);
    const { records } = await backend.stateStore().lookUp([
      { kind, group: 'FULL' },
      { kind, group: 'full' },
      { kind, name: 'c' },
    ]);
    expect(records).toMatchObject([null, { name: expect.stringMatching(/^[bc]$/) }, { name: 'c' }]);
  });
}

for (const name of ['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis', 'redis-cluster'] as const) {
  describe.runIf(isTested(name))(`one commit (${name})`, () => {
    const undos: (() => unknown)[] = [];
    beforeAll(async () => {
      const factory = await BACKENDS[name]((undo) => undos.unshift(undo));
      const open = async () => {
        const opened = (await factory(testBackendContext())) as Backend;
        undos.unshift(() => opened.close());
        await Promise.all([opened.connect(), opened.stateStore().connect()]);
        return opened;
      };
      connections = [(backend = await open())];
      while (connections.length < 8) connections.push(name === 'memory' ? backend : await open());
    });
    beforeEach(() => void (queue = kind = `test-${randomBytes(6).toString('hex')}`));
    afterAll(async () => {
      for (const undo of undos) await undo();
    });

    it('is offered unless the server is a cluster', () => {
      expect(backend.canCommit).toBe(name !== 'redis-cluster');
    });
    lookUps(!name.startsWith('redis'));
    if (name === 'redis-cluster') return;
    singleCommits();
    commitsOfOneTick();
    races();
    if (name === 'postgres' || name === 'redis') claims();
  });
}
