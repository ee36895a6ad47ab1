import { describe, expect, test } from 'vitest';
import {
  canBrowse,
  encodeBody,
  encodeEnvelope,
  type NewJob,
  type QueueBackend,
  type StoredJob,
} from '../../lib/contract/index.js';
import { newJob } from '../support/backends/jobs.js';
import { mentions } from '../support/mentions.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { folderWith, sqliteFactory, OVERRIDE } from './support/config-file.js';
import { sqliteStore, type Store } from './support/sqlite-store.js';
import { type OpenStore, redisStore, STORES } from './support/stores.js';
import { isTested } from '../support/servers.js';
import { BROKERS } from './support/brokers.js';

const TWO = { QUEUE_CONNECTIONS: 'default,target' };
const MOVE = ['move', '--from=default', '--to=target'];

/** What is stored of a queue, by state and id. */
async function storedOn(backend: QueueBackend, queue: string): Promise<ReadonlyMap<string, StoredJob>> {
  if (!canBrowse(backend)) throw new Error('Expected a backend that can browse.');
  const found = new Map<string, StoredJob>();
  for (const state of ['ready', 'delayed', 'reserved'] as const) {
    let cursor: string | null = null;
    do {
      const page: Awaited<ReturnType<typeof backend.listJobs>> = await backend.listJobs({
        queue,
        state,
        limit: 500,
        ...(cursor === null ? {} : { cursor }),
      });
      for (const job of page.jobs) found.set(job.id, job);
      cursor = page.cursor;
    } while (cursor !== null);
  }
  return found;
}

function jobOf(fields: Parameters<typeof newJob>[0] = {}, attempts = 0): NewJob {
  const job = newJob(fields);
  const body = encodeBody({
    id: job.id,
    pushedAt: '2026-01-02T03:04:05.678Z',
    class: 'SendMail',
    args: { text: 'naïve\u2028 😀' },
    maxAttempts: 5,
    metadata: { tenant: 'acme' },
    chain: [],
  });
  return { ...job, body, header: { ...job.header, attempts } };
}

function withUndefinedArgument(job: NewJob): NewJob {
  const { header, body } = encodeEnvelope({ ...JSON.parse(job.body), undefinedArgs: ['note'] }, job.header);
  return { ...job, body, header: { ...job.header, v: header.v } };
}

/** From each store to SQLite, and from each other one to Redis. */
const PAIRS: readonly (readonly [string, string, OpenStore, OpenStore])[] = STORES.flatMap(([name, open]) => [
  [name, 'sqlite', open, sqliteStore] as const,
  ...(isTested('redis')
    ? [
        name === 'redis'
          ? (['sqlite', 'redis', sqliteStore, open] as const)
          : ([name, 'redis', open, redisStore] as const),
      ]
    : []),
]);

describe.each(PAIRS)('from %s to %s', (_, __, openSource, openTarget) => {
  test('jobs keep all that makes them what they are', async () => {
    const source = await openSource();
    const target = await openTarget('target');
    const key = 'b'.repeat(64);
    const sent = [
      withUndefinedArgument(jobOf({}, 2)),
      jobOf({ priority: 7, leaseSeconds: 12, uniqueKey: key }),
      jobOf({ delaySeconds: 3_600 }),
      jobOf({ delaySeconds: 7_200, priority: -5 }, 1),
    ];
    await source.backend.store(sent);
    const { code, out, err } = await commandLine(MOVE, { env: { ...TWO, ...source.env, ...target.env } });
    expect({ code, out }).toEqual({ code: 0, out: expect.stringMatching(mentions('mail', 4, 2)) });
    expect(err).toMatch(mentions('mail', 4, 100));
    expect((await storedOn(source.backend, 'mail')).size).toBe(0);
    const there = await storedOn(target.backend, 'mail');
    for (const job of sent) {
      const { v, attempts, priority, leaseSeconds, uniqueKey, deferrals } = job.header;
      expect(there.get(job.id)).toMatchObject({
        state: job.delaySeconds > 0 ? 'delayed' : 'ready',
        body: job.body,
        header: { v, attempts, priority, rank: priority, leaseSeconds, uniqueKey, deferrals },
      });
      const due = there.get(job.id)?.dueAt?.getTime();
      if (job.delaySeconds > 0)
        expect(Number(due) - Date.now()).toBeGreaterThan((job.delaySeconds - 60) * 1_000);
    }
  });

  test('the order of a queue stays', async () => {
    const source = await openSource();
    const target = await openTarget('target');
    const sent = Array.from({ length: 120 }, () => newJob());
    for (const job of sent) await source.backend.store([job]);
    await commandLine(MOVE, { env: { ...TWO, ...source.env, ...target.env } });
    const items = await target.backend.reserve(['mail'], 120);
    const ids = items.map(({ body }) => (JSON.parse(String(body)) as { id: string }).id);
    expect(ids).toEqual(sent.map(({ id }) => id));
  });
});

test.each(BROKERS)('jobs are moved to %s and back', async (name, open) => {
  const ledger = await sqliteStore('ledger');
  const env = { ...ledger.env, ...(await open()).env, QUEUE_CONNECTIONS: 'default,ledger' };
  const sent = Array.from({ length: 120 }, () => newJob());
  await ledger.backend.store(sent);
  const there = await commandLine(['move', '--from=ledger', '--to=default'], { env });
  expect(there).toMatchObject({ code: 0, out: expect.stringMatching(mentions('mail', 120)) });
  // The broker has no unique keys, and the user is warned.
  expect(there.err).toMatch(mentions(name, 'unique'));
  const back = await jsonOf(['move', '--from=default', '--to=ledger', '--queue=mail'], { env });
  expect(back).toMatchObject({ code: 0, json: { queues: [{ moved: 120 }] } });
  const items = await ledger.backend.reserve(['mail'], 200);
  expect(items.map(({ body }) => String(body)).sort()).toEqual(sent.map(({ body }) => body).sort());
});

async function sqlitePair(): Promise<{ source: Store; target: Store; env: Record<string, string> }> {
  const source = await sqliteStore();
  const target = await sqliteStore('target');
  return { source, target, env: { ...TWO, ...source.env, ...target.env } };
}

test(
  'a job that cannot be moved is reported and requeued at the source',
  { tags: ['no-server'] },
  async () => {
    const { source, target, env } = await sqlitePair();
    const key = 'c'.repeat(64);
    const held = newJob({ uniqueKey: key });
    const broken = { ...newJob(), body: 'no JSON' };
    const later = { ...newJob({ delaySeconds: 3_600 }), body: 'no JSON' };
    const newer = newJob();
    const fine = newJob();
    await target.backend.store([newJob({ uniqueKey: key })]);
    await source.backend.store([held, broken, later, { ...newer, header: { ...newer.header, v: 3 } }, fine]);
    expect(await jsonOf(MOVE, { env })).toMatchObject({
      code: 1,
      json: { queues: [{ moved: 1, stayed: { undecodable: 2, newer: 1, 'unique-key': 1 } }] },
    });
    const left = await storedOn(source.backend, 'mail');
    expect([...left.keys()].sort()).toEqual([held.id, broken.id, later.id, newer.id].sort());
    expect([...left.values()].map(({ header }) => header?.attempts)).toEqual([0, 0, 0, 0]);
    expect(await source.backend.count('mail')).toMatchObject({ ready: 3, delayed: 1, reserved: 0 });
    const { out } = await commandLine(MOVE, { env });
    expect(out.trimEnd().split('\n').slice(1)).toEqual(
      [2, 1, 1].map((count) => expect.stringMatching(mentions(count))),
    );
  },
);

test.each([
  [{ QUEUE_STATE_STORE: 'true' }, true],
  [{ QUEUE_STATE_STORE: 'true', QUEUE_TARGET_STATE_STORE: 'true' }, true],
  [{ QUEUE_STATE_STORE: 'true', QUEUE_TARGET_STATE_STORE: 'default' }, false],
  [{}, false],
])(
  'a move with %j warns that tracked jobs leave their state store: %s',
  { tags: ['no-server'] },
  async (variables, warns) => {
    const { env } = await sqlitePair();
    const { code, err } = await commandLine(MOVE, { env: { ...env, ...variables } });
    expect([code, err.includes('state store')]).toEqual([0, warns]);
  },
);

test('a job that a worker holds stays with it', { tags: ['no-server'] }, async () => {
  const { source, env } = await sqlitePair();
  await source.backend.store([newJob(), newJob()]);
  await source.backend.reserve(['mail'], 1);
  expect(await jsonOf(MOVE, { env })).toMatchObject({ code: 0, json: { queues: [{ moved: 1, held: 1 }] } });
});

test(
  'only the queues that are named are moved, and --json counts each',
  { tags: ['no-server'] },
  async () => {
    const { source, env } = await sqlitePair();
    await source.backend.store([newJob(), newJob({ queue: 'reports' }), newJob({ queue: 'imports' })]);
    const { out } = await commandLine([...MOVE, '--queue=mail', '--queue=imports', '--json'], { env });
    const none = { delayed: 0, alreadyThere: 0, mayRunTwice: 0, stayed: {}, held: 0, left: 0 };
    expect(JSON.parse(out)).toEqual({
      from: 'default',
      to: 'target',
      queues: [
        { ...none, queue: 'mail', moved: 1 },
        { ...none, queue: 'imports', moved: 1 },
      ],
    });
    expect(await source.backend.count('reports')).toMatchObject({ ready: 1 });
  },
);

test.each([
  [['move', '--to=target'], ['--from']],
  [['move', '--from=default'], ['--to']],
  [
    ['move', '--from=target', '--to=target'],
    ['--from', '--to'],
  ],
  [
    ['move', '--from=default', '--to=ledger'],
    ['ledger', 'default', 'target'],
  ],
])('%j is a usage error', { tags: ['no-server'] }, async (argv, facts) => {
  const { env } = await sqlitePair();
  const { code, out, err } = await commandLine(argv, { env });
  expect({ code, out }).toEqual({ code: 64, out: '' });
  expect(err).toMatch(mentions(...facts));
});

test('a paused queue is rejected before any other is touched', { tags: ['no-server'] }, async () => {
  const { source, env } = await sqlitePair();
  await source.backend.store([newJob(), newJob({ queue: 'reports' })]);
  await commandLine(['pause', '--queue=reports'], { env });
  const { code, out, err } = await commandLine(MOVE, { env });
  expect({ code, out }).toEqual({ code: 1, out: '' });
  expect(err).toMatch(mentions('paused', 'reports'));
  expect(await source.backend.count('mail')).toMatchObject({ ready: 1 });
});

test(
  'a destination without tables is found before anything is touched',
  { tags: ['no-server'] },
  async () => {
    const { source, env } = await sqlitePair();
    await source.backend.store([newJob()]);
    const missing = { ...env, DB_TARGET_DATABASE: '/nowhere/queue.sqlite' };
    const { code, err } = await commandLine(MOVE, { env: missing });
    expect(code).toBe(64);
    expect(err).toContain('/nowhere/queue.sqlite');
    expect(
      [...(await storedOn(source.backend, 'mail')).values()].map(({ header }) => header?.serial),
    ).toEqual([0]);
  },
);

test.each(STORES)('two connections to one store of %s are rejected, and no job is lost', async (_, open) => {
  const { env, backend } = await open();
  const jobs = [newJob(), newJob({ delaySeconds: 3_600 })];
  await backend.store(jobs);
  const again = Object.entries(env).map(([name, value]) => [
    name.replace(/^(QUEUE|DB|REDIS)_/, '$1_TARGET_'),
    value,
  ]);
  const { code, out, err } = await commandLine(MOVE, {
    env: { ...TWO, ...env, ...(Object.fromEntries(again) as Record<string, string>) },
  });
  expect({ code, out }).toEqual({ code: 1, out: '' });
  expect(err).toMatch(mentions('default', 'target'));
  expect([...(await storedOn(backend, 'mail')).keys()].sort()).toEqual(jobs.map(({ id }) => id).sort());
});

/** A folder whose config.mjs has the source and the target, their backends changed by code over `backend`. */
async function changedFolder(
  source: Store,
  target: Store,
  changes: { source?: string; target?: string },
): Promise<string> {
  const changed = (store: Store, name: string, code = 'return backend;') =>
    `async (context) => { const backend = await (${sqliteFactory(store, name)})(context); ${code} }`;
  return folderWith({
    'config.mjs': `export default {
      default: ${changed(source, 'DB_DATABASE', changes.source)},
      target: ${changed(target, 'DB_TARGET_DATABASE', changes.target)},
    };`,
  });
}

test(
  'jobs are requeued at the source at once if the destination fails',
  { tags: ['no-server'] },
  async () => {
    const { source, target } = await sqlitePair();
    await source.backend.store(Array.from({ length: 150 }, () => newJob()));
    const folder = await changedFolder(source, target, {
      target: `
      const { ConnectionFailed } = await import(${JSON.stringify(`${process.cwd()}/lib/contract/index.ts`)});
      const error = new ConnectionFailed('the destination is down');
      let calls = 0;
      const store = (jobs) => ++calls > 1 ? Promise.resolve(jobs.map(() => ({ status: 'refused', error }))) : backend.store(jobs);
      return ${OVERRIDE}(backend, { store });`,
    });
    const { code, out, err } = await commandLine([...MOVE, '--config=config.mjs'], { folder });
    expect({ code, out }).toEqual({ code: 69, out: expect.stringMatching(mentions('mail', 100)) });
    expect(err).toContain('the destination is down');
    expect(await source.backend.count('mail')).toMatchObject({ ready: 50, reserved: 0 });
  },
);

test('one job that the destination rejects does not block the others', { tags: ['no-server'] }, async () => {
  const { source, target } = await sqlitePair();
  const jobs = [newJob(), newJob({ args: { text: 'too large' } }), newJob()];
  await source.backend.store(jobs);
  const folder = await changedFolder(source, target, {
    target: `
      const error = new Error('a body that is too large');
      const store = async (jobs) => jobs.some(({ body }) => body.includes('too large'))
        ? jobs.map(() => ({ status: 'refused', error })) : backend.store(jobs);
      return ${OVERRIDE}(backend, { store });`,
  });
  expect(await jsonOf([...MOVE, '--config=config.mjs'], { folder })).toMatchObject({
    code: 1,
    json: { queues: [{ moved: 2, stayed: { refused: 1 } }] },
  });
  expect([...(await storedOn(source.backend, 'mail')).keys()]).toEqual([jobs[1]?.id]);
});

test(
  'the copy of a job that a worker fetches during the move is removed',
  { tags: ['no-server'] },
  async () => {
    const { source, target } = await sqlitePair();
    const job = newJob({ delaySeconds: 3_600 });
    await source.backend.store([job]);
    const folder = await changedFolder(source, target, {
      source: `
      const removeJob = async (queue, id) => {
        await backend.promoteJob(queue, id);
        await backend.reserve([queue], 1);
        return backend.removeJob(queue, id);
      };
      return ${OVERRIDE}(backend, { removeJob });`,
    });
    expect(await jsonOf([...MOVE, '--config=config.mjs'], { folder })).toMatchObject({
      code: 0,
      json: { queues: [{ moved: 0, held: 1 }] },
    });
    expect((await storedOn(target.backend, 'mail')).size).toBe(0);
  },
);

test('a signal stops it after a batch, and a second run continues', { tags: ['no-server'] }, async () => {
  const { source, target, env } = await sqlitePair();
  await source.backend.store(Array.from({ length: 300 }, () => newJob()));
  const stop = new AbortController();
  const first = await jsonOf(MOVE, { env, stop: stop.signal, onWrite: () => stop.abort() });
  expect(first).toMatchObject({ code: 1, json: { queues: [{ moved: 100, left: 200 }] } });
  expect(await jsonOf(MOVE, { env })).toMatchObject({ code: 0, json: { queues: [{ moved: 200, left: 0 }] } });
  expect((await storedOn(target.backend, 'mail')).size).toBe(300);
});
