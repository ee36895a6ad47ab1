// @module-tag no-server
import { expect, test } from 'vitest';
import { job, ScheduleFixture } from '../features/schedules/support.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { sqliteStore } from './support/sqlite-store.js';

test('a scheduled job shows in demand, and then its outcome in schedules list and show', async () => {
  const { backend, env } = await sqliteStore();
  const fixture = new ScheduleFixture({ jobs: backend, state: backend });
  const options = { env: { ...env, QUEUE_STATE_STORE: 'true' } };
  await fixture.schedules.upsert('nightly', { everySeconds: 86_400, job });
  const id = await fixture.schedules.runNow('nightly');
  expect(await jsonOf(['demand'], options)).toMatchObject({ code: 0, json: { total: 1 } });
  expect((await commandLine(['demand', '--queue=default,mail'], options)).out).toMatch(
    /default +1 .*\nmail +0 /,
  );

  fixture.handler = () => Promise.reject(new Error('no s3cret'));
  await fixture.work();
  const show = ['schedules', 'show', '--name=nightly'];
  expect((await commandLine(['schedules', 'list'], options)).out).toMatch(/nightly.*failed/);
  expect((await commandLine(show, options)).out).toContain('no [redacted]');
  expect((await jsonOf(show, options)).json).toMatchObject({
    schedule: { recentRuns: [{ id, state: 'failed' }] },
  });
});
