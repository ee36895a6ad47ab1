import { expect, test } from 'vitest';
import type { QueueBackend } from '../../lib/contract/index.js';
import { newJob } from '../support/backends/jobs.js';
import { mentions } from '../support/mentions.js';
import { commandLine } from './support/command-line.js';
import { limitedFolder } from './support/config-file.js';
import { filled } from './support/filled.js';
import { sqliteStore } from './support/sqlite-store.js';
import { STORES } from './support/stores.js';

async function waitingOn(backend: QueueBackend, queue: string): Promise<number> {
  const { ready, delayed } = await backend.count(queue);
  return ready + (delayed ?? 0);
}

test.each(STORES)('clear deletes waiting jobs and keeps reserved ones, on %s', async (_, open) => {
  const { env, backend } = await open();
  await filled(backend);
  const { code, out } = await commandLine(['clear', '--queue=mail,imports', '--force'], { env });
  expect(code).toBe(0);
  expect(out.trimEnd().split('\n')).toEqual([
    expect.stringMatching(mentions('mail', 4, 1)),
    expect.stringMatching(mentions('imports', 1)),
  ]);
  expect(await backend.count('mail')).toMatchObject({ ready: 0, delayed: 0, reserved: 1 });
  expect(await waitingOn(backend, 'imports')).toBe(0);
});

test.each(STORES)('clear without --force says what it would do, and does nothing, on %s', async (_, open) => {
  const { env, backend } = await open();
  await filled(backend);
  const { code, out, err } = await commandLine(['clear', '--queue=mail,imports'], { env });
  expect({ code, out }).toEqual({ code: 1, out: '' });
  expect(err).toMatch(mentions('--force', 4, 'mail', 1, 'imports'));
  expect(await waitingOn(backend, 'mail')).toBe(4);
});

test.each(STORES)('a paused queue gives no job to a worker until it is resumed, on %s', async (_, open) => {
  const { env, backend } = await open();
  await backend.store([newJob(), newJob({ queue: 'imports' })]);
  const paused = await commandLine(['pause', '--queue=mail', '--queue=imports'], { env });
  expect(paused).toMatchObject({ code: 0, out: expect.stringMatching(mentions('mail', 'imports')), err: '' });
  expect(await backend.reserve(['mail'], 1)).toEqual([]);
  const resumed = await commandLine(['resume', '--queue=mail,imports', '--json'], { env });
  expect(JSON.parse(resumed.out)).toEqual({ connection: 'default', resumed: ['mail', 'imports'] });
  expect(await backend.reserve(['mail'], 1)).toHaveLength(1);
});

test.each([
  ['pause'],
  ['resume'],
  ['clear', '--force'],
  ['failed', 'retry', '--all'],
  ['failed', 'flush', '--force'],
])(
  '%s warns of a queue that has no jobs, and names a similar one (%#)',
  { tags: ['no-server'] },
  async (...argv) => {
    const { env, backend } = await sqliteStore();
    await backend.store([newJob()]);
    const errOf = async (name: string) => (await commandLine([...argv, `--queue=${name}`], { env })).err;
    expect(await errOf('mial')).toMatch(mentions('warning', 'mial', 'mail'));
    expect(await errOf('MAIL')).toMatch(mentions('warning', 'MAIL', 'mail'));
    expect(await errOf('reports')).toMatch(mentions('warning', 'reports'));
    expect(await errOf('mail')).not.toContain('warning');
  },
);

test.each([['stats'], ['failed', 'list'], ['doctor']])(
  '%s warns only of a name that is close to another',
  { tags: ['no-server'] },
  async (...argv) => {
    const { env, backend } = await sqliteStore();
    await backend.store([newJob()]);
    expect((await commandLine([...argv, '--queue=mial'], { env })).err).toMatch(mentions('mial', 'mail'));
    expect((await commandLine([...argv, '--queue=reports'], { env })).err).not.toContain('warning');
  },
);

test(
  'an empty queue can be paused ahead of its jobs, and resumed without a warning',
  { tags: ['no-server'] },
  async () => {
    const { env, backend } = await sqliteStore();
    expect(await commandLine(['pause', '--queue=mail'], { env })).toMatchObject({ code: 0 });
    expect(await backend.count('mail')).toMatchObject({ paused: true });
    expect(await commandLine(['resume', '--queue=mail'], { env })).toMatchObject({ code: 0, err: '' });
  },
);

test.each([
  ['clear', '--force'],
  ['pause'],
  ['resume'],
  ['clear', '--force', '--queue=mail,a b'],
  ['pause', '--queue=mail,a.b'],
])(
  '%s without valid queues is a usage error, and touches nothing (%#)',
  { tags: ['no-server'] },
  async (...argv) => {
    const { env, backend } = await sqliteStore();
    await filled(backend);
    const { code, out, err } = await commandLine(argv, { env });
    expect({ code, out }).toEqual({ code: 64, out: '' });
    expect(err).toContain('--queue');
    expect(await backend.count('mail')).toMatchObject({ ready: 3, delayed: 1, paused: false });
  },
);

test.each([
  [['clear', '--queue=mail', '--force'], { clear: false }],
  [['pause', '--queue=mail'], { pause: false }],
  [['resume', '--queue=mail'], { pause: false }],
])(
  '%j on a backend that cannot exits with 1, and touches nothing',
  { tags: ['no-server'] },
  async (argv, capabilities) => {
    const store = await sqliteStore();
    await filled(store.backend);
    const folder = await limitedFolder(store, capabilities);
    const { code, out, err } = await commandLine([...argv, '--config=config.mjs'], { folder });
    expect({ code, out }).toEqual({ code: 1, out: '' });
    expect(err).toMatch(mentions('limited', 'default'));
    expect(await store.backend.count('mail')).toMatchObject({ ready: 3, delayed: 1, paused: false });
  },
);
