// @module-tag no-server
import { expect, test } from 'vitest';
import { waitFor } from '../support/eventually.js';
import { MARKUP, Pay, startDashboard } from './support.js';

test("a queue's breakdown adds up, leads to its jobs, and hides secrets and forbidden workers", async () => {
  let maySeeWorkers = true;
  const { get, queue, workers } = await startDashboard({
    allowAnonymous: true,
    authorize: (_request, _action, name) => name !== null || maySeeWorkers,
  });
  const groups = [MARKUP, MARKUP, 'hunter2', 'hunter2', 'a', 'b', 'c', 'd', undefined];
  for (const group of groups) await queue.push(new Pay('note'), { group });
  const worker = await workers.start({ queues: ['pay'], name: 'host-17' });
  await waitFor('the failures', async () => (await queue.counts('pay')).failed === groups.length);
  await worker.stop();

  const { text } = await get({ page: 'queue', queue: 'pay' });
  expect(text).not.toMatch(/hunter2|<x-injected|group=%5Bredacted/);
  const groupRuns = [...text.matchAll(/data-key="group:.*?"Runs">(\d+)/g)].map(([, runs]) => Number(runs));
  expect(groupRuns).toEqual([2, 2, 1, 1, 1, 2]);
  const links = [...text.matchAll(/data-label="Failed"><a href="\?(.*?)">(\d+)/g)];
  expect(links.join()).toMatch(/name=.*group=.*worker=host-17.*version=/);
  for (const [, query, failed] of links) {
    const page = await get(query.replaceAll('&#38;', '&'));
    expect(page.text.match(/name="job:/g), query).toHaveLength(Number(failed));
  }
  maySeeWorkers = false;
  expect((await get({ page: 'queue', queue: 'pay', by: 'worker' })).text).not.toContain('host-17');
});
