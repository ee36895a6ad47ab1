import { execFile } from 'node:child_process';
import { afterAll, expect, test, vi } from 'vitest';
import { malformedKinds, planConformance } from '../../../lib/testing.js';
import { conformanceCases } from '../../../lib/testing/conformance/index.js';
import { runInSession } from '../../../lib/testing/conformance/conformance-case.js';
import { memoryHarness } from '../../support/conformance/memory-harness.js';
import { silentlySkipped } from '../../support/conformance/run-conformance.js';
import { openSqliteHarness } from '../../support/conformance/sqlite-harness.js';
import { syncHarness } from '../../support/conformance/sync-harness.js';
import { rabbitmqHarness, sqsHarness } from '../../support/limited/limited-harness.js';
import { harness as ownHarness } from './own-backend/harness.js';

const sqlite = await openSqliteHarness();
afterAll(sqlite.close);

test('every case has a title of its own that begins with its concern', { tags: ['no-server'] }, () => {
  const titles = conformanceCases.map(({ title }) => title);
  expect(new Set(titles).size).toBe(titles.length);
  for (const title of titles) expect(title).toMatch(/^[a-z]+: \S/);
});

test('what a case needs is plain data', { tags: ['no-server'] }, () => {
  for (const { needs } of conformanceCases) expect(structuredClone(needs)).toEqual(needs);
});

test(
  'every case runs on memory, on SQLite or on a limited store, but for what none of them can hold',
  { tags: ['no-server'] },
  () => {
    const harnesses = [memoryHarness, sqlite.harness, rabbitmqHarness(), sqsHarness(), syncHarness];
    const ran = harnesses.flatMap((harness) => planConformance(harness).applicable);
    const titles = new Set(ran.map(({ title }) => title));
    const never = conformanceCases.filter(
      ({ title, needs }) => !titles.has(title) && needs.holds === undefined,
    );
    expect(never).toEqual([]);
  },
);

test(
  'a harness that drops a facility, or claims to hold no malformed item, is noticed',
  { tags: ['no-server'] },
  () => {
    const lacks = ['disconnect', 'silence', 'silenceAck', 'refuse'] as const;
    const cannotHold = malformedKinds.map(({ kind }) => kind);
    expect(silentlySkipped(memoryHarness, lacks)).toEqual([]);
    expect(silentlySkipped({ ...memoryHarness, facilities: ['storeRaw', 'second'] }, lacks)).not.toEqual([]);
    expect(silentlySkipped({ ...memoryHarness, cannotHold }, lacks)).not.toEqual([]);
  },
);

test(
  'the plan names the missing facility of each case that a harness cannot run',
  { tags: ['no-server'] },
  () => {
    const bare = { ...memoryHarness, facilities: [] };
    const { inapplicable } = planConformance(bare);
    const reasons = new Set(inapplicable.flatMap(({ unmet }) => unmet));
    for (const facility of ['clock', 'storeRaw', 'second']) {
      expect([...reasons]).toContainEqual(expect.stringContaining(facility));
    }
  },
);

test('waitMs limits how long a case waits for a job', { tags: ['no-server'] }, async () => {
  await runInSession({ ...memoryHarness, waitMs: 20 }, async (session) => {
    const waitForWork = vi.spyOn(session.backend, 'waitForWork');
    await expect(session.take()).rejects.toMatchObject({ code: 'ERR_ASSERTION' });
    for (const [, { timeoutMs }] of waitForWork.mock.calls) expect(timeoutMs).toBeLessThanOrEqual(20);
  });
});

/** Runs a file under node:test; answers its report. */
function runUnderNode(...args: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    const loader = './test/support/typescript-loader.mjs';
    // A runner that finds this variable takes itself for the child of another.
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
    const options = { env, maxBuffer: 64 * 1_024 * 1_024 };
    const all = ['--import', loader, '--test-reporter=tap', ...args];
    execFile(process.execPath, all, options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else reject(new Error(`${error.message}\n${stderr}\n${stdout.slice(-4_000)}`));
    });
  });
}

// Slow, because the child process compiles the library's sources.
test(
  'the example for authors of backends runs under node:test',
  { tags: ['release'], timeout: 300_000 },
  async () => {
    const output = await runUnderNode(
      '--test-name-pattern=(names|push): ',
      'test/backends/conformance/own-backend/under-node.ts',
    );
    const own = planConformance(ownHarness).applicable.filter(({ title }) => /^(names|push): /.test(title));
    expect(own.length).toBeGreaterThan(0);
    expect(output).toContain(`# pass ${own.length}`);
    expect(output).toContain('# fail 0');
  },
);
