import { createHash, randomBytes } from 'node:crypto';
import { beforeEach, expect, it } from 'vitest';
import {
  type BrowsingBackend,
  type BuiltInBackend,
  type BuiltInStateStore,
  FEATURES_VERSION,
  type JobScan,
  type NewJob,
  type ReservedItem,
  SCAN_PAGE_BYTES,
  SCAN_PAGE_JOBS,
  type Settlement,
  type StoredJob,
} from '../../lib/contract/index.js';
import { idOf, newJob, SETTLEMENTS } from '../support/backends/jobs.js';
import { waitFor } from '../support/eventually.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { Random } from '../support/random.js';

type Backend = BuiltInBackend &
  BrowsingBackend & { retryFailed(id: string): Promise<string>; stateStore(): BuiltInStateStore };
type Shape = Parameters<typeof newJob>[0] & {
  readonly group?: string;
  readonly mentions?: 'track' | 'batch';
};

const keyOf = (text: string): string => createHash('sha256').update(text).digest('hex');
const idsOf = (jobs: readonly { id: string }[]): string[] => jobs.map(({ id }) => id);

const pagesOf = (scan: JobScan): Promise<(readonly StoredJob[])[]> => Array.fromAsync(scan.pages());
const idsIn = async (scan: JobScan): Promise<Set<string>> => new Set(idsOf((await pagesOf(scan)).flat()));

describeOnEachSite(
  'scanning and removing many jobs',
  (servers, name) => {
    let backend: Backend;
    let queue: string;

    beforeEach(() => {
      backend = servers.jobs as Backend;
      queue = `scan-${randomBytes(4).toString('hex')}`;
    });

    function job({ group, mentions, ...shape }: Shape = {}): NewJob {
      const made = newJob({ queue, ...shape, ...(mentions && { args: { ...shape.args, [mentions]: '' } }) });
      const header = (group ?? mentions) ? { ...made.header, v: FEATURES_VERSION } : made.header;
      return { ...made, header, ...(group && { group }) };
    }

    async function store(count: number, shapeOf: (index: number) => Shape = () => ({})): Promise<NewJob[]> {
      const jobs = Array.from({ length: count }, (_, index) => job(shapeOf(index)));
      await backend.store(jobs);
      return jobs;
    }

    async function drain(): Promise<string[]> {
      const ids: string[] = [];
      for (let items; (items = await backend.reserve([queue], 500)).length > 0;) {
        ids.push(...items.map(idOf));
        await backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
      }
      return ids;
    }

    it('yields jobs in every state as findJob() does, and only those of the given queues', async () => {
      const reserved = await store(2, (index) => (index ? { group: 'a' } : {}));
      await backend.reserve([queue], 2);
      const shapes: Shape[] = [
        {},
        { priority: 5 },
        { priority: -5 },
        { delaySeconds: 600 },
        { group: 'b' },
        { group: 'b', delaySeconds: 600 },
        { mentions: 'track' },
        { args: { text: 'é'.repeat(5_000) } },
      ];
      const jobs = [...reserved, ...(await store(shapes.length, (index) => shapes[index]!))];
      await store(1, () => ({ queue: `${queue}-other` }));
      const scanned = new Map(
        (await pagesOf(backend.scanJobs([queue]))).flat().map((each) => [each.id, each]),
      );
      expect(scanned.size).toBe(jobs.length);
      for (const { id } of jobs) expect(scanned.get(id)).toEqual(await backend.findJob(queue, id));
      expect(await pagesOf(backend.scanJobs([]))).toEqual([]);
    });

    it('catches up with pushes to new queues, follow-ups and retried failed jobs', async () => {
      const [failed] = await store(2);
      const [first, second] = await backend.reserve([queue], 2);
      await backend.settle([SETTLEMENTS.fail(first!.receipt)]);
      const scan = backend.scanJobs(null);
      expect(await idsIn(scan)).not.toContain(failed!.id);
      // On SQLite, the follow-up can get the position of a job that has ended.
      const followUp = job({ delaySeconds: 600 });
      await backend.settle([{ operation: 'ack', receipt: second!.receipt, followUps: [followUp] }]);
      await backend.retryFailed(failed!.id);
      const pushed = await store(1, () => ({ queue: `${queue}-new` }));
      expect([...(await idsIn(scan))]).toEqual(expect.arrayContaining(idsOf([followUp, failed!, ...pushed])));
    });

    // The servers read the last seconds again, so this waits for their clocks.
    it.skipIf(name === 'sqlite')('leaves the old ready jobs out of a catch-up', async () => {
      const shapes: Shape[] = [{}, { mentions: 'track' }, { priority: 1 }, { priority: -1 }, { group: 'a' }];
      await store(50, (index) => shapes[index % shapes.length]!);
      const scan = backend.scanJobs([queue]);
      expect((await idsIn(scan)).size).toBe(50);
      await waitFor('an empty catch-up', async () => (await idsIn(scan)).size === 0);
      const [item] = await backend.reserve([queue], 1);
      const pushed = await store(shapes.length, (index) => shapes[index]!);
      await backend.settle([SETTLEMENTS.release(item!.receipt)]);
      // Only Redis can miss a job that moves.
      const moved = name.startsWith('redis') ? [idOf(item!)] : [];
      expect(await idsIn(scan)).toEqual(new Set([...idsOf(pushed), ...moved]));
    });

    it('bounds its pages by bytes', async () => {
      const text = 'x'.repeat(SCAN_PAGE_BYTES / 4);
      const jobs: NewJob[] = [];
      while (jobs.length < 9) jobs.push(...(await store(1, () => ({ args: { text } }))));
      const pages = await pagesOf(backend.scanJobs([queue]));
      expect(Math.max(...pages.map((page) => page.length))).toBeLessThanOrEqual(4);
      const bodies = new Map(pages.flat().map(({ id, body }) => [id, body]));
      expect(jobs.every(({ id, body }) => bodies.get(id) === body)).toBe(true);
      expect(await backend.removeJobs(queue, idsOf(jobs))).toHaveLength(jobs.length);
    });

    it.for(['plain', 'mixed', 'grouped'] as const)(
      'misses no %s job while workers and removals go on',
      async (kind) => {
        const random = new Random(kind.length);
        const mixed: Shape[] = [{}, {}, { mentions: 'track' }, { priority: 1 }, { delaySeconds: 0.02 }];
        const shape = (): Shape =>
          ({ plain: {}, mixed: random.pick(mixed), grouped: { group: `g${random.integer(1, 9)}` } })[kind];
        const alive = new Set(idsOf(await store(2.5 * SCAN_PAGE_JOBS, shape)));
        let held: readonly ReservedItem[] = [];

        function settlementOf(item: ReservedItem): Settlement {
          const { receipt } = item;
          if (random.chance(0.5))
            return { operation: 'release', receipt, changes: {}, delaySeconds: random.pick([0, 0.02, 600]) };
          const followUps = random.chance(0.5) ? [job(shape())] : [];
          alive.delete(idOf(item));
          for (const { id } of followUps) alive.add(id);
          return { operation: 'ack', receipt, followUps };
        }

        async function work(): Promise<void> {
          await backend.settle(held.map(settlementOf));
          held = await backend.reserve([queue], 60);
          for (const id of await backend.removeJobs(queue, random.sample([...alive], 15))) alive.delete(id);
        }

        await work();
        const [scan, seen] = [backend.scanJobs([queue]), new Set<string>()];
        for await (const page of scan.pages()) {
          expect(page.length).toBeLessThanOrEqual(SCAN_PAGE_JOBS);
          for (const { id } of page) seen.add(id);
          await work();
        }
        expect([...alive.difference(seen.union(await idsIn(scan)))]).toEqual([]);
      },
    );

    it('removes waiting jobs without records, and frees their keys', async () => {
      const [running] = await store(1);
      await backend.reserve([queue], 1);
      const removable: Shape[] = [
        {},
        { priority: 3 },
        { delaySeconds: 600 },
        { group: 'a' },
        { group: 'a', delaySeconds: 600 },
        { uniqueKey: keyOf('one') },
      ];
      const gone = await store(removable.length, (index) => removable[index]!);
      const large = { text: 'x'.repeat(5_000) };
      const recorded: Shape[] = [
        { mentions: 'track' },
        { mentions: 'batch' },
        { mentions: 'batch', args: large },
      ];
      const spared = await store(recorded.length, (index) => recorded[index]!);
      const [elsewhere] = await store(1, () => ({ queue: `${queue}-other` }));
      const [next] = await store(1, () => ({ group: 'a' }));
      const ids = [...idsOf([running!, ...gone, ...gone, ...spared, elsewhere!]), 'unknown'];
      expect((await backend.removeJobs(queue, ids)).toSorted()).toEqual(idsOf(gone).toSorted());
      expect(await backend.count(queue)).toMatchObject({ ready: 4, delayed: 0, reserved: 1 });
      for (const { id } of spared) expect(await backend.removeJob(queue, id)).toBe(true);
      expect(await drain()).toEqual([next!.id]);
      expect(await backend.store([job({ uniqueKey: keyOf('one') })])).toEqual([{ status: 'applied' }]);
    });

    it('keeps the order of the other jobs through several removals', async () => {
      const ids = idsOf(await store(1_200));
      const removals = [
        ids.slice(300, 400),
        ids.filter((_, index) => index > 400 && index % 7 === 0),
        [ids[999]!],
      ];
      for (const some of removals) expect(await backend.removeJobs(queue, some)).toHaveLength(some.length);
      expect(await drain()).toEqual([...new Set(ids).difference(new Set(removals.flat()))]);
    });

    it.for(['the same job', 'other jobs'])('removes a job while another call removes %s', async (what) => {
      const ids = idsOf(await store(1_500));
      const oldest = ids[0]!;
      // The unknown ids make the other call end later.
      const unknown = Array.from({ length: 5_000 }, (_, index) => String(index));
      const [found] = await Promise.all([
        backend.removeJobs(queue, [oldest]).then(() => backend.findJob(queue, oldest)),
        backend.removeJobs(queue, what === 'the same job' ? [oldest, ...unknown] : ids.slice(700, 800)),
      ]);
      expect(found).toBeNull();
    });

    it('yields a job that is deferred for a moment while it reads many delayed jobs', async () => {
      await store(1.5 * SCAN_PAGE_JOBS, () => ({ delaySeconds: 600 }));
      const [deferred] = await store(1);
      const seen: string[] = [];
      for await (const page of backend.scanJobs([queue]).pages()) {
        seen.push(...idsOf(page));
        for (const { receipt } of await backend.reserve([queue], 1))
          await backend.settle([{ operation: 'release', receipt, changes: {}, delaySeconds: 60 }]);
      }
      expect(seen).toContain(deferred!.id);
    });

    it.for([{}, { group: 'a' }, { args: { text: 'é'.repeat(5_000) } }])(
      'replaces a body only if nobody has changed it (%#)',
      async (shape) => {
        const [{ id, body: ifBody }] = (await store(1, () => shape)) as [NewJob];
        const change = (body: string) => ({ delaySeconds: 0, body, ifBody });
        expect(await backend.rescheduleJob!(queue, id, change(`${ifBody} `))).toBe(true);
        expect(await backend.rescheduleJob!(queue, id, change(`${ifBody}  `))).toBe(false);
        expect(await backend.findJob(queue, id)).toMatchObject({ body: `${ifBody} ` });
      },
    );

    it('scans every record of the state store, while others are deleted', async () => {
      const state = backend.stateStore();
      const names = ['a', 'b', 'c', 'd', 'e'];
      await state.write(
        names.map((value) => ({ kind: queue, name: value, ifVersion: null, put: { version: '1', value } })),
      );
      const found = new Set<string>();
      for (const scan of await state.scans()) {
        for (let cursor: string | undefined, isDone = false; !isDone;) {
          const page = await scan({ limit: 2, cursor });
          for (const { kind, value } of page.records.filter((record) => record.kind === queue)) {
            found.add(value);
            await state.write([{ kind, name: value, ifVersion: '1', put: null }]);
          }
          [cursor, isDone] = [page.cursor ?? undefined, page.cursor === null];
        }
      }
      expect(found).toEqual(new Set(names));
    });
  },
  (name) => name !== 'rabbitmq' && name !== 'sqs',
);
