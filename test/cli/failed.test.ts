import { expect, test } from 'vitest';
import { encodeBody, type NewJob } from '../../lib/contract/index.js';
import { hashUniqueKey } from '../../lib/queue/index.js';
import { newJob } from '../support/backends/jobs.js';
import { mentions } from '../support/mentions.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { limitedFolder } from './support/config-file.js';
import { failJob } from './support/fail-job.js';
import { sqliteStore } from './support/sqlite-store.js';
import { describeOnEachStore } from './support/stores.js';

const SECRET = 'hunter2-in-the-payload';

/** A job of a known id, with a secret among its arguments. */
function mailJob(n: number, queue = 'mail', uniqueKey: string | null = null): NewJob {
  const id = n.toString(16).padStart(32, '0');
  const pushedAt = '2026-01-02T03:04:05.678Z';
  const body = encodeBody({
    id,
    pushedAt,
    class: 'SendMail',
    args: { to: 'ada@example.com', token: SECRET },
    maxAttempts: 3,
    metadata: { tenant: 'acme' },
    chain: [],
  });
  return { ...newJob({ queue, uniqueKey }), id, body };
}

/** Of mailJob(1). */
const ID = mailJob(1).id;

describeOnEachStore('on %s', (_, open) => {
  test('failed list shows what was given up on, newest first, and no argument', async () => {
    const { env, backend } = await open();
    await failJob(backend, mailJob(1), `no such template\nin ${'a long text '.repeat(9)}`);
    await failJob(backend, mailJob(2, 'reports'), 'a long text '.repeat(9));
    const { code, out, err } = await commandLine(['failed', 'list'], { env });
    expect({ code, err }).toEqual({ code: 0, err: '' });
    const [, ...rows] = out.trimEnd().split('\n');
    expect(rows).toEqual([
      expect.stringMatching(mentions(mailJob(2).id, 'reports', 'SendMail', 'exhausted', 'a long text')),
      expect.stringMatching(mentions(ID, 'mail', 'SendMail', 'TemplateError', 'no such template')),
    ]);
    expect(out).not.toContain('a long text '.repeat(8));
    expect(out).not.toContain(SECRET);
    const one = await commandLine(['failed', 'list', '--queue=reports', '--json'], { env });
    expect(one.out).not.toContain(SECRET);
    expect(JSON.parse(one.out)).toMatchObject({
      jobs: [{ class: 'SendMail', queue: 'reports' }],
      cursor: null,
    });
  });

  test('failed list continues from a cursor', async () => {
    const { env, backend } = await open();
    for (const n of [1, 2, 3]) await failJob(backend, mailJob(n));
    const first = await commandLine(['failed', 'list', '--limit=2'], { env });
    const cursor = /--cursor=\S+/.exec(first.err)?.[0] ?? '';
    const second = await commandLine(['failed', 'list', '--limit=2', cursor, '--json'], { env });
    expect(JSON.parse(second.out)).toMatchObject({ jobs: [{ id: ID }], cursor: null });
  });

  test('failed show prints the sizes of arguments, and their values only with --show-args', async () => {
    const { env, backend } = await open();
    await failJob(backend, mailJob(1));
    const { code, out, err } = await commandLine(['failed', 'show', `--id=${ID}`], { env });
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(out).toMatch(mentions(ID, 'SendMail', 'TemplateError', 'no such template', 'acme', 'token', 24));
    expect(out).not.toContain(SECRET);
    const shown = await jsonOf(['failed', 'show', `--id=${ID}`], { env });
    expect(shown.json).toMatchObject({
      jobs: [
        {
          id: ID,
          queue: 'mail',
          class: 'SendMail',
          attempts: 1,
          maxAttempts: 3,
          priority: 0,
          pushedAt: '2026-01-02T03:04:05.678Z',
          failedAt: expect.any(String),
          cause: 'exhausted',
          error: 'TemplateError',
          message: 'no such template',
          stack: null,
          metadata: { tenant: 'acme' },
          bodyBytes: 219,
          argumentBytes: { to: 17, token: 24 },
        },
      ],
    });
    expect(JSON.stringify(shown.json)).not.toContain(SECRET);
    const all = await commandLine(['failed', 'show', `--id=${ID}`, '--show-args', '--json'], { env });
    expect(JSON.parse(all.out)).toMatchObject({ jobs: [{ args: { to: 'ada@example.com', token: SECRET } }] });
  });

  test('failed retry --id requeues a job, and exits with 1 if it cannot', async () => {
    const { env, backend } = await open();
    const key = 'a'.repeat(64);
    await failJob(backend, mailJob(1));
    await failJob(backend, mailJob(2, 'mail', key));
    await backend.store([mailJob(3, 'mail', key)]);
    const ok = await commandLine(['failed', 'retry', `--id=${ID}`], { env });
    expect(ok).toMatchObject({ code: 0, out: expect.stringContaining(ID), err: '' });
    expect(await jsonOf(['failed', 'retry', `--id=${mailJob(2).id},none`], { env })).toEqual({
      code: 1,
      json: {
        notSearched: expect.any(Array),
        jobs: [
          { id: mailJob(2).id, outcome: 'duplicate' },
          { id: 'none', outcome: 'missing' },
        ],
      },
    });
    expect(await backend.count('mail')).toMatchObject({ ready: 2, failed: 1 });
  });

  test('failed retry --all puts back those of the queues', async () => {
    const { env, backend } = await open();
    for (const n of [1, 2, 3]) await failJob(backend, mailJob(n, n < 3 ? 'mail' : 'reports'));
    const some = await commandLine(['failed', 'retry', '--all', '--queue=mail'], { env });
    expect(some).toMatchObject({ code: 0, out: expect.stringMatching(mentions(2)) });
    expect(await backend.count('mail')).toMatchObject({ ready: 2, failed: 0 });
    expect((await jsonOf(['failed', 'retry', '--all'], { env })).json).toEqual({ retried: 1, duplicates: 0 });
  });

  test('failed forget deletes by id', async () => {
    const { env, backend } = await open();
    await failJob(backend, mailJob(1));
    const { code, out } = await commandLine(['failed', 'forget', `--id=${ID}`, '--id=none'], { env });
    expect({ code, out }).toEqual({ code: 1, out: expect.stringMatching(mentions(ID, 'none')) });
    expect(await commandLine(['failed', 'list'], { env })).toMatchObject({
      code: 0,
      out: expect.not.stringContaining(ID),
    });
  });

  test('failed flush deletes all with --force, and nothing without', async () => {
    const { env, backend } = await open();
    for (const n of [1, 2, 3]) await failJob(backend, mailJob(n, n < 3 ? 'mail' : 'reports'));
    const refused = await commandLine(['failed', 'flush', '--queue=mail'], { env });
    expect({ code: refused.code, out: refused.out }).toEqual({ code: 1, out: '' });
    expect(refused.err).toMatch(mentions('--force', 'mail'));
    expect((await backend.count('mail')).failed).toBe(2);
    const some = await commandLine(['failed', 'flush', '--queue=mail', '--force'], { env });
    expect(some).toMatchObject({ code: 0, out: expect.stringMatching(mentions(2)) });
    const rest = await commandLine(['failed', 'flush', '--force', '--json'], { env });
    expect(JSON.parse(rest.out)).toEqual({ connection: 'default', flushed: 1 });
  });
});

test(
  'bytes that do not decode are shown as such, and themselves only with --show-args',
  { tags: ['no-server'] },
  async () => {
    const { env, backend } = await sqliteStore();
    await failJob(backend, { ...mailJob(1), body: `not JSON, ${SECRET}` });
    const { out } = await commandLine(['failed', 'show', `--id=${ID}`], { env });
    expect(out).toContain(ID);
    expect((await jsonOf(['failed', 'show', `--id=${ID}`], { env })).json).toMatchObject({
      jobs: [{ class: null }],
    });
    expect(out).not.toContain(SECRET);
    const all = await commandLine(['failed', 'show', `--id=${ID}`, '--show-args'], { env });
    expect(all.out).toContain(`not JSON, ${SECRET}`);
  },
);

test(
  'an error that would steer the terminal is shown without its power',
  { tags: ['no-server'] },
  async () => {
    const { env, backend } = await sqliteStore();
    await failJob(backend, mailJob(1), 'no \x1b]0;title\x07 here');
    const { out } = await commandLine(['failed', 'show', `--id=${ID}`], { env });
    expect(out).toContain('no \\x1b]0;title\\x07 here');
  },
);

test('JSON escapes the same characters, and keeps their values', { tags: ['no-server'] }, async () => {
  const { env, backend } = await sqliteStore();
  const message = 'no \x1b\x7f\x9b1m \u202e\u2066\u2028 é 🙂';
  await failJob(backend, mailJob(1), message);
  const { out } = await commandLine(['failed', 'show', `--id=${ID}`, '--json'], { env });
  expect(out.trimEnd()).not.toMatch(/[^ -~é🙂]/u);
  expect(JSON.stringify(JSON.parse(out))).toContain(JSON.stringify(message).slice(1, -1));
});

test('an id that is not there is named, and ends failed show with 1', { tags: ['no-server'] }, async () => {
  const { env } = await sqliteStore();
  expect(await commandLine(['failed', 'show', '--id=4711'], { env })).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringContaining('4711'),
  });
});

test.each([
  [['failed'], ['list', 'show', 'retry', 'forget', 'flush']],
  [
    ['failed', 'lst'],
    ['lst', 'list'],
  ],
  [['failed', 'show'], ['--id']],
  [['failed', 'forget'], ['--id']],
  [
    ['failed', 'retry'],
    ['--id', '--all'],
  ],
  [
    ['failed', 'retry', '--id=1', '--all'],
    ['--id', '--all'],
  ],
  [
    ['failed', 'retry', '--id=1', '--queue=a,b'],
    ['--queue', '--id'],
  ],
  [['failed', 'list', '--cursor=1', '--queue=a,b'], ['--cursor']],
  [['failed', 'list', '--cursor=x'], ['cursor']],
  [['failed', 'list', '--limit=0'], ['--limit']],
])('%j is a usage error', { tags: ['no-server'] }, async (argv, facts) => {
  const { env } = await sqliteStore();
  const { code, out, err } = await commandLine(argv, { env });
  expect({ code, out }).toEqual({ code: 64, out: '' });
  expect(err).toMatch(mentions(...facts));
});

test.each([['list'], ['show', '--id=1'], ['retry', '--all'], ['forget', '--id=1'], ['flush', '--force']])(
  'failed %s exits with 1 where the backend keeps none',
  { tags: ['no-server'] },
  async (...argv) => {
    const folder = await limitedFolder(await sqliteStore(), { failedJobs: 'no' });
    const { code, err } = await commandLine(['failed', ...argv, '--config=config.mjs'], { folder });
    expect(code).toBe(1);
    expect(err).toMatch(mentions('limited', 'default'));
  },
);

test.each([
  ['list'],
  ['flush', '--force'],
  ['retry', '--all'],
  ['retry', `--id=${ID}`],
  ['show', `--id=${ID}`],
  ['forget', `--id=${ID}`],
])('failed %s asks for --queue where the backend has to scan', { tags: ['no-server'] }, async (...argv) => {
  const store = await sqliteStore();
  await failJob(store.backend, mailJob(1));
  const folder = await limitedFolder(store, { failedJobs: 'scan' });
  const { code, err } = await commandLine(['failed', ...argv, '--config=config.mjs'], { folder });
  expect(code).toBe(64);
  expect(err).toMatch(mentions('--queue', 'limited'));
  expect((await store.backend.count('mail')).failed).toBe(1);
});

test('--since, --until and --key select jobs in every command with a filter', async () => {
  const { env, backend } = await sqliteStore();
  await failJob(backend, mailJob(1, 'mail', hashUniqueKey('order-1')));
  await failJob(backend, mailJob(2));
  await backend.store([mailJob(3)]);
  const jsonOfLine = async (line: string, ...more: string[]) =>
    (await jsonOf([...line.split(' '), ...more], { env })).json;
  expect(await jsonOfLine('job search --until=2026-01-02', '--since=2026-01-02 03:04')).toMatchObject({
    jobs: [{ id: mailJob(3).id }],
  });
  expect(await jsonOfLine('failed list --since=1h --key=order-1')).toMatchObject({ jobs: [{ id: ID }] });
  expect(await jsonOfLine('failed summary --until=1h')).toMatchObject({ groups: [] });
  expect(await jsonOfLine('failed retry --all --until=1h')).toMatchObject({ changed: 0 });
  for (const flags of [['--since=01/02/2026'], ['--until='], ['--since=1h', '--until=2h']]) {
    const { code, err } = await commandLine(['failed', 'forget', '--force', ...flags], { env });
    expect([code, err]).toEqual([64, expect.stringMatching(/--since|--until/)]);
  }
  expect(await jsonOfLine('failed forget --since=1h --force')).toMatchObject({ changed: 2 });
});
