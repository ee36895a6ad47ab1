import { describe, expect, it } from 'vitest';
import type { NewJob, StateWrite } from '../../../lib/contract/index.js';
import { SETTLEMENTS } from '../../support/backends/jobs.js';
import { clientOf, idOf, newJob, newPrefix, openRedis, privateRedis } from '../../support/redis/queue.js';
import { openRecordedRedis } from '../../support/redis/recording.js';
import { isTested } from '../../support/servers.js';

/** The limit of ElastiCache Serverless. */
const MAX_ARGUMENTS = 3_999;
/** The lowest `proto-max-bulk-len`. */
const MAX_BYTES = 1_024 * 1_024;

const many = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_, at) => make(at));
const statusesOf = (outcomes: readonly { readonly status: string }[]): string[] => [
  ...new Set(outcomes.map(({ status }) => status)),
];

describe.runIf(isTested('redis'))('a request stays below the argument limit of hosted servers', () => {
  it('for a push of any kind of job, which is still one script', async () => {
    const { backend, longest, recordScripts } = await openRecordedRedis(newPrefix().prefix);
    const kinds: ((index: number) => NewJob)[] = [
      () => newJob({ priority: 5, args: { text: 'é😀'.repeat(1_000) } }),
      () => ({ ...newJob(), body: '"\\\n\r\t\0\u2028|' }),
      (index) => newJob({ uniqueKey: `key${index}` }),
      () => ({ ...newJob(), group: 'tenant' }),
      () => newJob({ delaySeconds: 3_600 }),
    ];
    const jobs = many(200, (index) => kinds.map((make) => make(index))).flat();
    const scripts = recordScripts();
    const outcomes = await backend.store([...jobs, newJob({ uniqueKey: 'key0' })]);
    expect(outcomes.map(({ status }) => status)).toEqual([...jobs.map(() => 'applied'), 'duplicate']);
    expect(scripts()).toHaveLength(1);
    const ready = jobs.filter(({ delaySeconds }) => delaySeconds === 0).map(({ body }) => body);
    expect((await backend.reserve(['mail'], 2_000)).map(({ body }) => body).sort()).toEqual(ready.sort());
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
    expect(longest.bytes).toBeLessThan(MAX_BYTES);
  });

  it.each([
    ['short', (index: number) => `${index}${'😀'.repeat(120)}`],
    ['long', (index: number) => `${index}${'é'.repeat(index < 3 ? 300_000 : 300)}`],
  ])('for thousands of %s bodies, which arrive unchanged', async (_kind, bodyOf) => {
    const { backend, longest } = await openRecordedRedis(newPrefix().prefix);
    const job = newJob({ priority: 5 });
    const bodies = many(4_100, bodyOf);
    await backend.store(bodies.map((body) => ({ ...job, body })));
    expect((await backend.reserve(['mail'], 5_000)).map(({ body }) => body)).toEqual(bodies);
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
    expect(longest.bytes).toBeLessThan(MAX_BYTES);
  });

  it('for a full batch of retries, and an ack with many follow-ups', async () => {
    const { backend, longest } = await openRecordedRedis(newPrefix().prefix);
    await backend.store(many(501, () => newJob()));
    const [first, ...others] = await backend.reserve(['mail'], 501);
    const followUps = many(600, () => ({ ...newJob(), body: 'half of a pair: \ud83d' }));
    const outcomes = await backend.settle([
      ...others.map(({ receipt }) => SETTLEMENTS.defer(receipt)),
      { operation: 'ack', receipt: first?.receipt, followUps },
    ]);
    expect(statusesOf(outcomes)).toEqual(['applied']);
    expect(await backend.count('mail')).toMatchObject({ ready: 600, delayed: 500, reserved: 0 });
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
  });

  it('for a reserve that carries the acks of many queues', async () => {
    const { backend, longest } = await openRecordedRedis(newPrefix().prefix);
    const queues = many(9, (index) => `q${index}`);
    await backend.store(queues.flatMap((queue) => many(450, () => newJob({ queue }))));
    const items = await backend.reserve(queues, 5_000);
    const acking = backend.settle(items.map(({ receipt }) => SETTLEMENTS.ack(receipt)));
    expect(await backend.reserve(queues, 1)).toEqual([]);
    expect(statusesOf(await acking)).toEqual(['applied']);
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
  });

  it('for a reserve from thousands of queues', async () => {
    const { backend, longest } = await openRecordedRedis(newPrefix().prefix);
    const queues = many(4_100, (index) => `q${index}`);
    const jobs = ['q0', 'q1000', 'q4099'].map((queue) => newJob({ queue }));
    await backend.store(jobs);
    expect((await backend.reserve(queues, 10)).map(idOf)).toEqual(jobs.map(({ id }) => id));
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
  });

  it('for a push to thousands of queues', { tags: ['release'] }, async () => {
    const { backend, longest } = await openRecordedRedis(newPrefix().prefix);
    await backend.store(many(4_100, (index) => newJob({ queue: `q${index}` })));
    expect(await backend.queues()).toHaveLength(4_100);
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
  });

  it('for many records of the state store', async () => {
    const { backend, longest } = await openRecordedRedis(newPrefix().prefix);
    const store = backend.stateStore();
    const names = many(4_100, (index) => `name${index}`);
    const writes = names.map((name, position): StateWrite => {
      const put = { version: '1', value: `"${name}"`, listed: { group: 'all', position } };
      return { kind: 'test', name, ifVersion: null, put };
    });
    expect(statusesOf(await store.write(writes))).toEqual(['applied']);
    const { records } = await store.read('test', names);
    expect(records.map((record) => record?.value)).toEqual(writes.map(({ put }) => put?.value));
    expect(await store.trim('test', 'all', { keep: 0, limit: 5_000 })).toBe(names.length);
    expect(longest.words).toBeLessThan(MAX_ARGUMENTS);
  });

  it('for a million plain jobs, and in the commands of its script', { tags: ['release'] }, async () => {
    const server = await privateRedis(['--slowlog-log-slower-than', '0']);
    const job = { ...newJob(), id: 'a', body: '1' };
    const backend = await openRedis({ url: server.url });
    expect(statusesOf(await backend.store(many(1_000_000, () => job)))).toEqual(['applied']);
    // The log shows 31 arguments of a command, and counts the others.
    const counts = [
      ...String(await clientOf(server).slowlog('GET', 128)).matchAll(/\((\d+) more arguments/g),
    ];
    expect(31 + Math.max(...counts.map(([, count]) => Number(count)))).toBeLessThan(MAX_ARGUMENTS);
    expect(await backend.count('mail')).toMatchObject({ ready: 1_000_000 });
  });
});
