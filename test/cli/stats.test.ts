import { expect, test } from 'vitest';
import { newJob } from '../support/backends/jobs.js';
import { mentions } from '../support/mentions.js';
import { commandLine } from './support/command-line.js';
import { filled } from './support/filled.js';
import { STORES } from './support/stores.js';
import { sqliteStore } from './support/sqlite-store.js';

test.each(STORES)('stats shows each queue and the total, on %s', async (_, open) => {
  const { env, backend } = await open();
  await filled(backend);
  const { code, out, err } = await commandLine(['stats'], { env });
  expect({ code, err }).toEqual({ code: 0, err: '' });
  const [, ...rows] = out.trimEnd().split('\n');
  expect(rows).toEqual(
    [/^imports +1 +0 +0 +0 .*paused/, /^mail +3 +1 +1 +0 /, /^reports +0 +0 +0 +1 /, / 4 +1 +1 +1 /].map(
      (row) => expect.stringMatching(row),
    ),
  );
});

test.each(STORES)('stats --json is one object, on %s', async (_, open) => {
  const { env, backend } = await open();
  await filled(backend);
  const { out } = await commandLine(['stats', '--queue=mail', '--queue=imports,empty', '--json'], { env });
  const age = expect.any(Number) as number;
  const none = { ready: 0, delayed: 0, reserved: 0, failed: 0, oldestReadySeconds: null, paused: false };
  expect(JSON.parse(out)).toEqual({
    connection: 'default',
    queues: [
      { ...none, queue: 'mail', ready: 3, delayed: 1, reserved: 1, oldestReadySeconds: age },
      {
        ...none,
        queue: 'imports',
        ready: 1,
        oldestReadySeconds: age,
        paused: true,
        interventions: { pauses: [{ group: null, since: expect.any(String), until: null }], override: null },
      },
      { ...none, queue: 'empty' },
    ],
    total: { ready: 4, delayed: 1, reserved: 1, failed: 0, oldestReadySeconds: age },
  });
});

test.each(STORES)('stats --watch shows how fast the counts change, on %s', async (_, open) => {
  const { env, backend } = await open();
  const stop = new AbortController();
  const rounds: { ready: number; waitingPerSecond: number | null }[] = [];
  let storing: Promise<unknown> | undefined;
  const { code } = await commandLine(['stats', '--watch', '--interval=0.01', '--queue=mail', '--json'], {
    env,
    stop: stop.signal,
    onWrite(line) {
      if (!line.startsWith('{')) return;
      rounds.push(...(JSON.parse(line) as { queues: typeof rounds }).queues);
      storing ??= backend.store([newJob()]);
      if (rounds.at(-1)?.ready === 1) stop.abort();
    },
  });
  await storing;
  expect(code).toBe(0);
  expect(rounds[0]?.waitingPerSecond).toBeNull();
  expect(rounds.at(-1)?.waitingPerSecond).toBeGreaterThan(0);
});

test(
  'stats --watch draws in one place on a terminal, and block by block elsewhere',
  { tags: ['no-server'] },
  async () => {
    const { env, backend } = await sqliteStore();
    await filled(backend);
    const argv = ['stats', '--watch', '--interval=0.01', '--rounds=2', '--queue=mail'];
    const plain = await commandLine(argv, { env });
    expect(plain.out.match(/^mail +3 +1 +1 +0 .*/gm)).toEqual([
      expect.not.stringMatching(/\d\.\d$/),
      expect.stringMatching(/0\.0 +0\.0$/),
    ]);
    expect(plain.out).not.toContain('\x1b');
    const drawn = await commandLine(argv, { env, isTTY: true });
    expect(drawn.out.split('\x1b[H\x1b[2J')).toHaveLength(3);
  },
);

test.each([
  [
    ['stats', '--interval=2'],
    ['--interval', '--watch'],
  ],
  [['stats', '--watch', '--interval=0'], ['--interval']],
  [
    ['stats', '--queue=a b'],
    ['--queue', 'a b'],
  ],
  [
    ['stats', '--queue=mail', '--queue=mail'],
    ['--queue', 'mail'],
  ],
])('%j is a usage error', { tags: ['no-server'] }, async (argv, facts) => {
  const { env } = await sqliteStore();
  const { code, out, err } = await commandLine(argv, { env });
  expect({ code, out }).toEqual({ code: 64, out: '' });
  expect(err).toMatch(mentions(...facts));
});
