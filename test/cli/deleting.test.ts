import { expect, onTestFinished, test, vi } from 'vitest';
import { newJob } from '../support/backends/jobs.js';
import { FeatureFixture } from '../support/feature-fixture.js';
import { mentions } from '../support/mentions.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';
import { BROKERS } from './support/brokers.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { filled } from './support/filled.js';
import { sqliteStore } from './support/sqlite-store.js';
import { STORES } from './support/stores.js';

/** Moves the clock of this process forward, which makes everything that is stored older. */
function advanceHours(hours: number): void {
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + hours * 3_600_000 });
  onTestFinished(() => void vi.useRealTimers());
}

test('clear previews and deletes only the selected state or age', { tags: ['no-server'] }, async () => {
  const { env, backend } = await sqliteStore();
  await filled(backend);
  const clear = (flags: string) => commandLine(['clear', '--queue=mail', ...flags.split(' ')], { env });
  expect(await clear('--state=delayed')).toMatchObject({
    code: 1,
    err: expect.stringMatching(mentions(1, 'delayed')),
  });
  expect((await clear('--older-than=90m')).err).toMatch(mentions('90m', '--force'));
  expect(JSON.parse((await clear('--state=delayed --force --json')).out)).toEqual({
    connection: 'default',
    cleared: [{ queue: 'mail', removed: 1 }],
  });
  advanceHours(2);
  await backend.store([newJob()]);
  expect((await clear('--older-than=0.5d --force')).out).toMatch(mentions(0));
  expect((await clear('--older-than=90m --force')).out).toMatch(mentions(3));
});

test.each(BROKERS.filter(([name]) => name === 'rabbitmq'))(
  'clear selects by state but not by age, on %s',
  async (_, open) => {
    const { env, backend } = await open();
    const clear = (...flags: string[]) => jsonOf(['clear', '--queue=mail', ...flags], { env });
    await backend.store([newJob(), newJob(), newJob({ delaySeconds: 64 })]);
    expect((await commandLine(['clear', '--queue=mail', '--older-than=1s'], { env })).err).not.toContain(
      '--force',
    );
    expect(await clear('--state=ready', '--force')).toMatchObject({ json: { cleared: [{ removed: 2 }] } });
    await backend.store([newJob(), newJob()]);
    expect(await clear('--state=delayed', '--force')).toMatchObject({ json: { cleared: [{ removed: 1 }] } });
    expect(await backend.count('mail')).toMatchObject({ ready: 2, delayed: 0 });
  },
);

test('failed flush previews and deletes only the old jobs', { tags: ['no-server'] }, async () => {
  const { env, backend } = await sqliteStore();
  await filled(backend);
  advanceHours(2);
  expect((await commandLine(['failed', 'flush', '--older-than=3h'], { env })).err).toMatch(mentions('3h'));
  const flush = (age: string) => jsonOf(['failed', 'flush', `--older-than=${age}`, '--force'], { env });
  expect(await flush('3h')).toMatchObject({ code: 0, json: { flushed: 0 } });
  expect(await flush('3600s')).toMatchObject({ code: 0, json: { flushed: 1 } });
});

test.each(STORES)('history clear deletes several pages by state and age, on %s', async (_, open) => {
  const { backend, ...store } = await open();
  const env = { ...store.env, QUEUE_STATE_STORE: 'true' };
  const { queue, admin, connection } = new FeatureFixture({ jobs: backend, state: backend }, { track: true });
  const ids = await queue.pushMany(Array.from({ length: 210 }, () => new LabelledJob('a')));
  await Promise.all(ids.map((id) => queue.job(id as string).cancel()));
  await connection.closeFeatures();
  const clear = (flags: string) =>
    jsonOf(['history', 'clear', '--queue=default', ...flags.split(' ')], { env });
  const removed = (count: number) => ({ code: 0, json: { cleared: [{ queue: 'default', removed: count }] } });
  expect(await commandLine(['history', 'clear', '--queue=default'], { env })).toMatchObject({
    code: 1,
    err: expect.stringMatching(mentions(210, '--force')),
  });
  expect(await clear('--state=succeeded --force')).toMatchObject(removed(0));
  expect(await clear('--older-than=1h --force')).toMatchObject(removed(0));
  expect(await clear('--state=cancelled --force')).toMatchObject(removed(210));
  expect(await admin.history.counts('default')).toMatchObject({ cancelled: 0 });
});

test.each([
  '--older-than=7',
  '--older-than=',
  '--older-than=0d',
  '--older-than=-1d',
  '--older-than=1M',
  '--state=all',
])('%s is a usage error, and deletes nothing', { tags: ['no-server'] }, async (flag) => {
  const { env, backend } = await sqliteStore();
  await filled(backend);
  for (const command of ['clear', 'failed flush', 'history clear']) {
    const { code, err } = await commandLine(
      [...command.split(' '), '--queue=mail,reports', flag, '--force'],
      { env },
    );
    expect({ code, err }).toEqual({ code: 64, err: expect.stringContaining(flag.split('=')[0]!) });
  }
  expect([(await backend.count('mail')).ready, (await backend.count('reports')).failed]).toEqual([3, 1]);
});
