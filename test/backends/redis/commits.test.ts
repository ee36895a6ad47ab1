import { describe, expect, it } from 'vitest';
import { queueKey } from '../../../lib/backends/redis/keyspace.js';
import type { RedisBackend } from '../../../lib/backends/redis/redis.backend.js';
import { shardOf } from '../../../lib/backends/redis/state/shards.js';
import type { ClaimedItem, Commit, NewJob, StateWrite } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { clientOf, idOf, newJob, newPrefix, openRedis, privateRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { documentedPermissions, keysOf } from '../../support/redis/servers.js';
import { isTested } from '../../support/servers.js';

const claim = { run: 'run', startedAt: 1, claimMs: 1_000, worker: 'worker' };
const [APPLIED, REFUSED] = [{ status: 'applied' }, { status: 'refused' }];

function tracked(shape: Parameters<typeof newJob>[0] = {}, requires = ['track']): NewJob {
  const job = newJob(shape);
  return {
    ...job,
    header: { ...job.header, v: 2 },
    body: JSON.stringify({ ...JSON.parse(job.body), track: {}, requires }),
  };
}

function status(name: string, ifVersion: string | null, version: string, more = {}): StateWrite {
  const value = '{"state":"waiting","attempts":0,"pushedAt":1}';
  return { kind: 'job', name, ifVersion, put: { version, value, expires: { inMs: 1e9 }, ...more } };
}

const push = (...store: NewJob[]): Commit => ({
  writes: store.map(({ id }) => status(id, null, 'new')),
  store,
});
const ack = (item: ClaimedItem): Commit => ({
  writes: [status(idOf(item), 'run', 'done')],
  settle: item.receipt,
});
const take = (backend: RedisBackend, limit = 1, queues = ['mail']): Promise<readonly ClaimedItem[]> =>
  backend.reserve(queues, limit, { claim });
const versionOf = async (backend: RedisBackend, { id }: NewJob) =>
  (await backend.stateStore().read('job', [id])).records[0]?.version;

describe.runIf(isTested('redis'))('an ack with records on Redis', () => {
  it.for<[string, (key: string) => NewJob, string[]?]>([
    ['tracked', () => tracked()],
    ['keyed', (uniqueKey) => tracked({ uniqueKey }, ['track', 'debounce', 'key', 'backoff', 'steps'])],
    ['large', () => tracked({ args: { text: 'x'.repeat(5_000) } })],
    ['grouped', () => ({ ...tracked(), group: 'tenant' })],
    ['second queue', () => tracked(), ['empty', 'mail']],
  ])('shares the request that claims the next jobs (%s)', async ([, jobOf, queues]) => {
    const { prefix, client } = newPrefix();
    const { backend, recordScripts } = await openRecordedRedis(prefix);
    const jobs = ['a', 'b', 'c'].map(jobOf);
    await backend.commit(push(...jobs));
    const [first] = await take(backend, 1, queues);
    const calls = recordScripts();
    const [outcome, next] = await Promise.all([backend.commit(ack(first)), take(backend, 2, queues)]);
    expect([outcome.status, calls().length]).toEqual(['applied', 1]);
    expect(next).toMatchObject(jobs.slice(1).map(({ body }) => ({ body, claimedAt: outcome.now })));
    expect(await Promise.all(next.map((item) => backend.commit(ack(item))))).toMatchObject([
      APPLIED,
      APPLIED,
    ]);
    expect((await keysOf(client, `${prefix}:{mail}`)).filter((key) => !/:(place|limits)$/.test(key))).toEqual(
      [],
    );
  });

  it('keeps the order of plain, tracked and prioritized jobs', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const jobs = [...'tttttpppptptttttt'].map((kind) => (kind === 't' ? tracked() : newJob()));
    const [urgent, late] = [tracked({ priority: 1 }), tracked({ priority: -1 })];
    for (const job of [late, ...jobs, urgent]) await backend.commit({ writes: [], store: [job] });
    const ids: string[] = [];
    for (let items = await take(backend, 2); items.length > 0;) {
      ids.push(...items.map(idOf));
      const acks = [
        backend.commit({ writes: [], settle: items[0].receipt }),
        backend.settle(items.slice(1).map(({ receipt }) => SETTLEMENTS.ack(receipt))),
      ];
      [items] = await Promise.all([take(backend, 2), ...acks]);
    }
    expect(ids).toEqual([urgent, ...jobs, late].map(({ id }) => id));
    expect(await backend.count('mail')).toMatchObject({ reserved: 0 });
  });

  it('is applied although its reserve is rejected', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await backend.commit(push(tracked()));
    const [item] = await take(backend);
    await client.sadd(queueKey(prefix, 'mail', 'delayed'), 'other data');
    expect(await Promise.allSettled([backend.commit(ack(item)), take(backend)])).toMatchObject([
      { value: APPLIED },
      { reason: { code: 'QUEUE_SERVER_REFUSED' } },
    ]);
  });
});

describe.runIf(isTested('redis'))('a commit on Redis', () => {
  it('stores thousands of jobs in one request of limited size', async () => {
    const { backend, longest, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const calls = recordScripts();
    expect(await backend.commit(push(...Array.from({ length: 10_000 }, () => tracked())))).toMatchObject(
      APPLIED,
    );
    expect([calls().length, longest.words < 4_000]).toEqual([1, true]);
    expect((await take(backend, 2_000)).filter(({ claimedAt }) => claimedAt)).toHaveLength(2_000);
    expect(await backend.commit({ writes: [], remove: newJob() })).toEqual({ status: 'unsupported' });
  });

  it.for<[string, (index: number) => NewJob]>([
    ['no options', () => tracked()],
    ['a delay', () => tracked({ delaySeconds: 60 })],
    ['a priority', () => tracked({ priority: 1 })],
    ['a key', (index) => tracked({ uniqueKey: String(index) })],
    ['a group', () => ({ ...tracked(), group: 'tenant' })],
  ])('stores many jobs with %s in order, with few commands', async ([, jobOf]) => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url });
    const jobs = Array.from({ length: 600 }, (_, index) => jobOf(index));
    await backend.commit(push(...jobs.slice(0, -1)));
    await backend.commit(push(jobs[599]));
    const commands = /total_commands_processed:(\d+)/.exec(await clientOf(server).info('stats'))?.[1];
    expect(Number(commands)).toBeLessThan(200);
    const { state } = await backend.findJob('mail', jobs[300].id);
    const page = await backend.listJobs({ queue: 'mail', state, limit: 600 });
    expect(page.jobs.map(({ body }) => body)).toEqual(jobs.map(({ body }) => body));
    expect(await versionOf(backend, jobs[598])).toBe('new');
  });

  it('keeps the order of more jobs than fit into the millisecond at which they are due', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const runAt = Date.now() + 60_000;
    const jobs = Array.from({ length: 1_100 }, () => ({ ...tracked({ delaySeconds: 60 }), runAt }));
    for (const part of [jobs.slice(0, 7), jobs.slice(7)]) await backend.commit(push(...part));
    const page = await backend.listJobs({ queue: 'mail', state: 'delayed', limit: jobs.length });
    expect(page.jobs.map(({ id }) => id)).toEqual(jobs.map(({ id }) => id));
  });

  it('stores none of many jobs if one has a record or a held key, but replaces an expired record', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const jobs = Array.from({ length: 300 }, (_, index) => tracked({ uniqueKey: String(index) }));
    const [holder, duplicate] = [tracked({ uniqueKey: 'held' }), tracked({ uniqueKey: 'held' })];
    await backend.commit(push(holder));
    const checks = [{ kind: 'job', name: holder.id, ifVersion: null }];
    const changes = [push(...jobs, holder), { ...push(...jobs), checks }, push(...jobs, duplicate)];
    expect(await Promise.all(changes.map((change) => backend.commit(change)))).toEqual([
      { status: 'conflict' },
      { status: 'conflict' },
      { status: 'conflict', duplicates: [duplicate.id] },
    ]);
    await backend.commit({ writes: [status(jobs[9].id, null, 'old', { expires: { at: 1 } })] });
    expect(await backend.commit(push(...jobs))).toMatchObject(APPLIED);
    expect(await backend.count('mail')).toMatchObject({ ready: 301 });
  });

  it.for(['records', 'due', 'listed', 'expiry'])('changes nothing if `%s` holds other data', async (key) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    await client.set(`${prefix}:state:{${shardOf('b')}}:${key}`, 'other data');
    const writes = ['a', 'b'].map((name) =>
      status(name, null, '1', { due: { at: 1 }, listed: { group: 'group', position: 1 } }),
    );
    const outcomes = [writes, writes.slice(0, 1)].map((own) =>
      backend.commit({ writes: own, store: [tracked()] }),
    );
    expect(await Promise.all(outcomes)).toMatchObject([REFUSED, APPLIED]);
    expect(await backend.count('mail')).toMatchObject({ ready: 1 });
  });

  it('rejects only new work on a full server', async () => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url });
    const [jobs, extra] = [[tracked(), tracked({ uniqueKey: 'a' }), tracked()], tracked()];
    await Promise.all(jobs.map((job) => backend.commit(push(job))));
    expect(await clientOf(server).info('commandstats')).toContain('cmdstat_sadd:calls=1,');
    await clientOf(server).config('SET', 'maxmemory', '1');
    const changes = [{ writes: [], remove: jobs[2] }, push(extra), { ...push(extra), remove: jobs[0] }];
    expect(await Promise.all(changes.map((each) => backend.commit(each)))).toMatchObject([
      APPLIED,
      REFUSED,
      REFUSED,
    ]);
    const [first] = await take(backend);
    const [outcome, [second]] = await Promise.all([backend.commit(ack(first)), take(backend)]);
    expect([
      outcome,
      await backend.commit({ writes: push(extra).writes, settle: second.receipt }),
    ]).toMatchObject([APPLIED, APPLIED]);
    expect(await backend.count('mail')).toMatchObject({ ready: 0, reserved: 0 });
  });

  it('is refused if a job is too large, or by a replica', async () => {
    const server = await privateRedis(['--proto-max-bulk-len', '1mb']);
    const backend = await openRedis({ url: server.url });
    const large = tracked({ args: { text: 'x'.repeat(1_100_000) } });
    expect([await backend.commit(push(large)), await versionOf(backend, large)]).toMatchObject([
      REFUSED,
      undefined,
    ]);
    await clientOf(server).replicaof('127.0.0.1', new URL((await privateRedis()).url).port);
    expect(await backend.commit(push(tracked()))).toMatchObject(REFUSED);
  });

  it('needs the documented permissions, and keeps the job of an ack that stops midway', async () => {
    const server = await privateRedis();
    const [client, { rules, forState }, job] = [clientOf(server), documentedPermissions(), tracked()];
    await client.acl('SETUSER', 'queue', ...rules, ...forState);
    const backend = await openRedis({ url: server.url.replace('//', '//queue:hunter2@') });
    await backend.commit(push(job, tracked(), tracked()));
    await backend.commit({ ...push(tracked()), remove: job });
    const [first] = await take(backend);
    const [, [second]] = await Promise.all([backend.commit(ack(first)), take(backend)]);
    await client.acl('SETUSER', 'queue', '-hset');
    expect(await backend.commit(ack(second))).toMatchObject({ status: 'unknown' });
    expect(await backend.count('mail')).toMatchObject({ ready: 1, reserved: 1 });
  });

  it('is unsupported once the server has rejected its keys, and its reserve still works', async () => {
    const server = await privateRedis();
    await clientOf(server).acl('SETUSER', 'default', 'resetkeys', '~*{mail}*', '~*:queues');
    const backend = await openRedis({ url: server.url });
    await backend.store([tracked(), tracked()]);
    const [item] = await backend.reserve(['mail'], 1);
    expect(await Promise.all([backend.commit(ack(item)), take(backend)])).toMatchObject([
      { status: 'unsupported' },
      [{ claimedAt: undefined }],
    ]);
    expect(backend.canCommit).toBe(false);
  });
});

describe.runIf(isTested('redis'))('tracked pushes without options on Redis', () => {
  const CONFLICT = { status: 'conflict' };
  const many = (length: number): NewJob[] => Array.from({ length }, () => tracked());
  const pushEach = (backend: RedisBackend, jobs: readonly NewJob[]) =>
    Promise.all(jobs.map((job) => backend.commit(push(job))));
  const readyIds = async (backend: RedisBackend) =>
    (await backend.listJobs({ queue: 'mail', state: 'ready', limit: 1_000 })).jobs.map(({ id }) => id);

  it('share their commands if they come in one tick', async () => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url });
    await pushEach(backend, many(300));
    const commands = /total_commands_processed:(\d+)/.exec(await clientOf(server).info('stats'))?.[1];
    expect(Number(commands)).toBeLessThan(300);
    expect((await take(backend, 300)).filter(({ claimedAt }) => claimedAt)).toHaveLength(300);
  });

  it('keep their order although the server has forgotten its scripts', async () => {
    const server = await privateRedis();
    const [backend, client] = [await openRedis({ url: server.url }), clientOf(server)];
    for (const counts of [
      [1, 33],
      [1, 65],
      [33, 1],
    ]) {
      await client.multi().flushall().script('FLUSH').exec();
      const [first, second] = counts.map(many);
      await pushEach(backend, first);
      const pushing = pushEach(backend, second);
      await new Promise((resolve) => process.nextTick(resolve));
      const last = many(2);
      await Promise.all([pushing, pushEach(backend, last)]);
      expect(await readyIds(backend)).toEqual([...first, ...second, ...last].map(({ id }) => id));
    }
  });

  it('store the same alone, together and next to a job with options', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const jobs = many(4);
    await pushEach(backend, jobs.slice(0, 1));
    await pushEach(backend, jobs.slice(1, 3));
    await pushEach(backend, [jobs[3], tracked({ delaySeconds: 60 })]);
    const members = await client.zrange(queueKey(prefix, 'mail', 'prioritized'), 0, -1);
    const shapes = await Promise.all(
      jobs.map(async ({ id }, index) => {
        const [shard, field] = [`${prefix}:state:{${shardOf(id)}}`, `job\t${id}`];
        const parts = [
          members[index],
          await client.hget(queueKey(prefix, 'mail', 'locators'), id),
          await client.hget(`${shard}:records`, field),
          await client.zscore(`${shard}:expiry`, field),
        ];
        return parts.map((part) =>
          part.replaceAll(id, 'id').replaceAll(/\d{10,}(\.\d+)?|[\d-]+T[\d:.]+Z/g, 'time'),
        );
      }),
    );
    expect(shapes).toEqual(jobs.map(() => shapes[3]));
  });

  it('conflict only for the job that has a record, and the others keep their order', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const [known, other, ...rest] = many(100);
    await pushEach(backend, [known]);
    await backend.commit({ writes: [status(other.id, null, 'other')] });
    expect(await pushEach(backend, [known])).toEqual([CONFLICT]);
    expect(await pushEach(backend, [known, other])).toEqual([CONFLICT, CONFLICT]);
    const jobs = rest.toSpliced(5, 0, other);
    expect(await pushEach(backend, jobs)).toMatchObject(
      jobs.map((job) => (job === other ? CONFLICT : APPLIED)),
    );
    expect(await readyIds(backend)).toEqual([known, ...rest].map(({ id }) => id));
    expect([await versionOf(backend, other), await versionOf(backend, rest[5])]).toEqual(['other', 'new']);
  });

  it('store a job once if it is pushed twice in one tick', async () => {
    const backend = await openRedis({ prefix: newPrefix().prefix });
    const [first, twice] = many(2);
    await pushEach(backend, [first]);
    expect(await pushEach(backend, [twice, twice])).toMatchObject([APPLIED, CONFLICT]);
    expect(await readyIds(backend)).toEqual([first.id, twice.id]);
  });

  it.for([1, 3])('replace an expired record together with its index entries (%i at once)', async (count) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const jobs = many(count);
    const old = { expires: { at: 1 }, due: { at: 1 }, listed: { group: 'group', position: 1 } };
    await backend.commit({ writes: [status(jobs[0].id, null, 'old', old)] });
    expect(await pushEach(backend, jobs)).toMatchObject(jobs.map(() => APPLIED));
    expect(await versionOf(backend, jobs[0])).toBe('new');
    expect((await keysOf(client, `${prefix}:state`)).filter((key) => /:(due|listed)$/.test(key))).toEqual([]);
  });

  it.for(['records', 'expiry'])('are refused only in a shard whose `%s` holds other data', async (key) => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const [refused, ...candidates] = many(50);
    const accepted = candidates.find(({ id }) => shardOf(id) !== shardOf(refused.id));
    await client.set(`${prefix}:state:{${shardOf(refused.id)}}:${key}`, 'other data');
    expect(await pushEach(backend, [refused])).toMatchObject([REFUSED]);
    expect(await pushEach(backend, [refused, accepted])).toMatchObject([REFUSED, APPLIED]);
    expect(await readyIds(backend)).toEqual([accepted.id]);
  });

  it.for([1, 3])('are refused if the user may not write (%i at once)', async (count) => {
    const server = await privateRedis();
    await clientOf(server).acl('SETUSER', 'default', '-zadd');
    const backend = await openRedis({ url: server.url });
    const jobs = many(count);
    expect(await pushEach(backend, jobs)).toMatchObject(jobs.map(() => REFUSED));
  });

  it.for([1, 3])('leave nothing on a full server (%i at once)', async (count) => {
    const server = await privateRedis();
    const backend = await openRedis({ url: server.url });
    const [first, ...jobs] = many(1 + count);
    await pushEach(backend, [first]);
    await clientOf(server).config('SET', 'maxmemory', '1');
    expect(await pushEach(backend, jobs)).toMatchObject(jobs.map(() => REFUSED));
    expect([await readyIds(backend), await versionOf(backend, jobs[0])]).toEqual([[first.id], undefined]);
  });

  it('leave no record if the queue holds other data', async () => {
    const { prefix, client } = newPrefix();
    const backend = await openRedis({ prefix });
    const jobs = many(3);
    await client.set(queueKey(prefix, 'mail', 'prioritized'), 'other data');
    expect(await pushEach(backend, jobs.slice(0, 1))).toMatchObject([REFUSED]);
    expect(await pushEach(backend, jobs.slice(1))).toMatchObject([REFUSED, REFUSED]);
    expect(await keysOf(client, `${prefix}:state`)).toEqual([]);
  });
});
