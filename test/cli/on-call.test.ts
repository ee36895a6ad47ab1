import { expect, test } from 'vitest';
import { waitFor } from '../support/eventually.js';
import { newJob, openClient } from '../support/worker/client.js';
import { commandLine, jsonOf } from './support/command-line.js';
import { STORES } from './support/stores.js';

test.each(STORES)('one command answers each question on %s', async (_, open) => {
  const { backend, env: variables } = await open();
  const env = { ...variables, QUEUE_STATE_STORE: 'true' };
  const run = async (line: string) => (await jsonOf(line.split(' '), { env })) as { code: number; json: any };
  const text = async (line: string) => (await commandLine(line.split(' '), { env })).out;
  for (const line of ['workers', 'stats --since=1h'])
    expect(await run(line)).toMatchObject({ code: 64, json: undefined });

  const { client, push, gate } = await openClient(
    { jobs: backend, state: backend },
    { monitoring: true, appVersion: 'v7' },
  );
  const [Slow, Failing] = [newJob(), newJob({ track: true })];
  client.handle(Slow, () => gate.promise);
  client.handle(Failing, ({ data }, delivery) => {
    delivery.log('calling the bank');
    throw new Error(`order ${data.n} got HTTP ${data.n < 3 ? 503 : 404}`);
  });
  const [running, waiting] = await push(Slow, [1, 2], { metadata: { order: '4711' } });
  const [failed] = await push(Failing, [1, 2]);
  await client.schedules.upsert('nightly', { everySeconds: 86_400, job: new Failing({ n: 3 }) });
  await client.schedules.runNow('nightly');
  const worker = await client.workers.start({
    queues: [`${Slow.queue}:1`, `${Failing.queue}:1`],
    name: 'w1',
  });
  await waitFor('the failures', async () => (await backend.count(Failing.queue)).failed === 3);

  const job = await waitFor(
    'a report',
    async () => (await run(`workers --jobs --queue=${Slow.queue}`)).json.jobs[0],
  );
  expect(job).toMatchObject({ id: running, worker: 'w1' });
  expect(await text('workers')).toContain('v7');
  expect((await run(`job show --id=${waiting}`)).json.jobs).toMatchObject([
    { args: null, reasons: [{ code: 'workers-busy' }, { code: 'next' }] },
  ]);
  expect(await text(`job show --id=${failed}`)).toContain('calling the bank');
  for (const flag of ['worker', 'app-version'])
    expect((await run(`job search --${flag}=other`)).json.jobs).toEqual([]);
  expect((await run('job search --metadata=order=4711')).json.jobs).toMatchObject([
    { id: running },
    { id: waiting },
  ]);
  gate.resolve();
  await waitFor('the slow jobs', async () => (await client.queue.size(Slow.queue)) === 0);
  await worker.stop();
  expect((await run(`stats --since=1h --queue=${Failing.queue}`)).json.queues).toMatchObject([
    { total: { failed: 3 }, breakdown: { version: [{ value: 'v7', failed: 3 }] } },
  ]);
  expect(await text(`stats --since=1h --queue=${Failing.queue}`)).toContain('v7');

  const { groups } = (await run('failed summary')).json;
  expect(groups).toMatchObject([{ count: 2 }, { count: 1 }]);
  expect((await run('failed list --error=404')).json.jobs).toHaveLength(1);
  expect((await run('failed retry --error=503 --dry-run')).json).toMatchObject({ matched: 2, changed: 0 });
  expect((await run(`failed retry --signature=${groups[0].signature}`)).json).toMatchObject({ changed: 2 });
  const { findings } = (await run('doctor --observe=0.05')).json;
  const linksIn = (all) => all.flatMap(({ link }) => link ?? []);
  expect(linksIn(findings)).toEqual(linksIn(await client.admin.findings({ observeSeconds: 0.05 })));
  for (const { command } of linksIn(findings))
    expect((await run(command.replace('npx kinetis-queue ', ''))).json.jobs).not.toEqual([]);
  expect(findings).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ queue: Failing.queue, cause: 'no-worker' }),
      expect.objectContaining({ topic: 'schedule nightly', level: 'warning' }),
    ]),
  );
  expect((await run('failed forget --error=404')).code).toBe(1);
  expect((await run('failed forget --error=404 --force')).json).toMatchObject({ changed: 1 });
  expect((await run(`metrics clear --queue=${Failing.queue} --force`)).code).toBe(0);
});
