// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { memory } from '../../lib/index.js';
import { failJob } from '../cli/support/fail-job.js';
import { newJob } from '../support/backends/jobs.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';
import { linkIn, Pay, startDashboard } from './support.js';

const many = (length: number) => Array.from({ length }, () => new Pay('a'));
const idsIn = ({ text }) => [...text.matchAll(/<tr data-key="(\w{32})"/g)].map(([, id]) => id);
const isLive = ({ text }) => text.includes('data-live="true"');
const countsIn = ({ text }) =>
  Object.fromEntries(
    [...text.matchAll(/>(\w+) <span class="count".*?>(.*?)</g)].map((match) => match.slice(1)),
  );
const startOn = (factory) => startDashboard(undefined, { connections: { default: factory } });

test('the Jobs page is live, and lists and counts the jobs of the visible queues, newest first', async () => {
  const { get, queue } = await startDashboard({
    allowAnonymous: true,
    authorize: (_request, _action, name) => name !== 'payroll',
  });
  const ids = [...(await queue.pushMany(many(30))), await queue.push(new Pay('a'), { queue: 'zip' })];
  await queue.push(new Pay('a'), { queue: 'payroll' });
  const first = await get({ page: 'search' });
  expect([...idsIn(first), ...idsIn(await get(linkIn(first, 'cursor=')))]).toEqual(ids.toReversed());
  expect(isLive(first)).toBe(true);
  expect(countsIn(first)).toMatchObject({ all: '31', ready: '31', failed: '0', retrying: '–' });
  expect(countsIn(await get({ page: 'queue', queue: 'zip' }))).toMatchObject({ ready: '1' });
  expect(countsIn(await get({ page: 'search', group: 'a' }))).toEqual({});
  expect(idsIn(await get({ page: 'search', cursor: 'junk' }))).toEqual([]);
});

test('a filter finds a failure behind a backlog, and its page is live only if the search was cheap', async () => {
  const { get, queue } = await startOn(memory());
  const failed = newJob({ queue: 'pay' });
  await failJob(queue.connection.backend, failed);
  await queue.pushMany(many(10_000));
  const costly = await get({ page: 'queue', queue: 'pay', error: 'template' });
  const cheap = await get({ page: 'search', state: 'failed', error: 'template' });
  expect([costly, cheap].map(idsIn)).toEqual([[failed.id], [failed.id]]);
  expect([costly, cheap].map(isLive)).toEqual([false, true]);
});

test('a long list of a custom backend links to its stored order', async () => {
  const { jobs } = await memoryServers();
  const { get, queue } = await startOn(() => wrap(jobs, {}));
  const ids = await queue.pushMany(many(201));
  const first = await get(linkIn(await get({ page: 'search' }), 'order=stored'));
  expect([...idsIn(first), ...idsIn(await get(linkIn(first, 'cursor=')))]).toEqual(ids.slice(0, 50));
});

test("no live page reads a broker's failed jobs", async () => {
  const { jobs } = await memoryServers();
  const listFailed = vi.fn((query) => jobs.listFailed(query));
  const { get } = await startOn(() =>
    wrap(jobs, { listFailed, capabilities: { ...jobs.capabilities, failedJobs: 'scan' } }),
  );
  for (const page of ['page=search', 'page=queue&queue=other'])
    for (const list of ['', 'state=ready', 'state=failed', 'name=a', 'order=stored']) {
      listFailed.mockClear();
      const mayBeLive = list === '' || list === 'state=ready';
      expect([isLive(await get(`${page}&${list}`)), listFailed.mock.calls.length === 0]).toEqual([
        mayBeLive,
        mayBeLive,
      ]);
    }
});
