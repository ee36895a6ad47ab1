// @module-tag no-server
import { expect, onTestFinished, test } from 'vitest';
import { connectQueue, defineJob } from '../../lib/index.js';
import { sql } from '../../lib/sql.js';
import { commandLine } from '../cli/support/command-line.js';
import { sqliteStore } from '../cli/support/sqlite-store.js';
import { waitFor } from '../support/eventually.js';
import { MARKUP, startDashboard } from './support.js';

const Ask = defineJob<{ text: string }>('Ask', { queue: 'llm', track: true });

test('the dashboard and the CLI say that a job waits for a budget, and show its output as text', async () => {
  const { env } = await sqliteStore();
  const connection = { driver: 'sqlite', file: env['DB_DATABASE'] };
  const limits = { llm: { perGroup: { concurrency: 2, budget: { max: 100, perSeconds: 3_600 } } } };
  const client = await connectQueue(
    { default: sql({ connection, stateStore: true, limits }) },
    { logger: false },
  );
  onTestFinished(() => client.close());
  client.handle(Ask, async ({ data }, delivery) => {
    for (const piece of data.text) await delivery.write(piece);
    await delivery.spend(100);
    await delivery.spend(100);
  });
  const id = await client.queue.push(new Ask({ text: `Hello\x1b[2J ${MARKUP}` }), { group: MARKUP });
  await client.workers.start();
  await waitFor('the wait', async () => {
    const { reasons, output } = (await client.admin.explain(id)).job;
    return reasons[0]?.code === 'budget' && output[0]?.text.endsWith(MARKUP) === true;
  });

  const { open } = await startDashboard(undefined, {
    connections: { default: sql({ connection, stateStore: true }) },
  });
  const [jobPage, queuePage] = [await open({ page: 'job', id }), await open({ page: 'queue', queue: 'llm' })];
  for (const page of [jobPage, queuePage]) {
    expect(page).toMatch(/1 running job waits for the budget/);
    expect(page).not.toContain('<x-injected');
  }
  expect(queuePage).toMatch(/class="badge[^\n]*waits for a budget/);
  expect(jobPage).toContain('Hello');

  const cli = (...args) => commandLine(args, { env: { ...env, QUEUE_STATE_STORE: 'true' } });
  expect((await cli('stats')).out).toMatch(/1 running job waits for the budget.* 1 +budget$/ms);
  expect(JSON.parse((await cli('stats', '--json')).out).queues).toMatchObject([
    { limitStatus: { budgetWaits: [{ jobIds: [id] }] } },
  ]);
  const { out } = await cli('job', 'show', `--id=${id}`);
  expect([out.includes('Hello'), out.includes('\x1b[2J')]).toEqual([true, false]);
});
