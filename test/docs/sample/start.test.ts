// @module-tag no-server
import { once } from 'node:events';
import { request } from 'node:http';
import { describe, expect, test, vi } from 'vitest';
import { sampleFolder, SampleProcess } from '../../support/processes/sample-process.js';
import { waitFor } from '../../support/eventually.js';

const START = 'scripts/start.mjs';
const ADDRESS = /(http:\/\/\S+:\d+)\s/;

// Processes that start on a machine that is busy with other tests.
vi.setConfig({ testTimeout: 120_000 });

function post(url: string, body: object): Promise<Response> {
  return fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
}

async function statusOf(url: string): Promise<number> {
  const response = await fetch(url);
  await response.text();
  return response.status;
}

async function expectOpenOnlyLocally(address: string): Promise<void> {
  for (const path of ['dashboard', 'queues/api/queues', '']) {
    expect(await statusOf(`${address}/${path}`)).toBe(200);
    for (const headers of [{ host: 'other.example' }, { origin: 'https://other.example' }]) {
      const [response] = await once(request(`${address}/${path}`, { headers }).end(), 'response');
      expect(response.resume().statusCode).toBe(403);
    }
  }
}

const untilOk = (url: string): Promise<boolean> =>
  waitFor(`200 of ${url}`, async () => (await statusOf(url)) === 200);

async function expectDuplicateFoundInChild(start: SampleProcess, address: string): Promise<void> {
  await post(`${address}/registrations`, { name: 'Ada', email: 'ada@exmple.com' });
  const { job } = (await (await post(`${address}/duplicates`, {})).json()) as { job: string };
  await start.printed(/child-started[^]*ran FindDuplicates/);
  expect(await (await fetch(`${address}/duplicates/${job}`)).json()).toEqual({
    state: 'succeeded',
    result: { pairs: 1, examples: [[1, 4]] },
  });
}

test('npm start runs a web application and a worker, which sends the mail of a registration', async () => {
  const { env, read } = await sampleFolder();
  const start = new SampleProcess(env, START);
  const address = await start.printed(ADDRESS);
  await untilOk(`${address}/health/ready`);
  await untilOk(`${address}/health`);
  expect(await (await fetch(address)).text()).toContain('/registrations');
  expect((await post(`${address}/registrations`, { email: 'ada@example.com' })).status).toBe(400);
  expect((await post(`${address}/reports`, { month: '2026-13' })).status).toBe(400);

  const body = new URLSearchParams({ name: 'Ada', email: 'ada@example.com' });
  const registered = await fetch(`${address}/registrations`, { method: 'POST', body });
  expect(registered.status).toBe(201);
  const { job: mailJob } = (await registered.json()) as { job: string };
  await start.printed(/SendWelcomeEmail/);
  const mail = JSON.parse(read('outbox.log')) as Record<string, string>;
  expect(mail).toMatchObject({ to: body.get('email'), subject: expect.stringContaining('Ada') });
  expect(mail['text']).toContain(new Date().getUTCFullYear());

  const month = new Date().toISOString().slice(0, 7);
  const response = await post(`${address}/reports`, {});
  expect(response.status).toBe(202);
  const { job } = (await response.json()) as { job: string };
  const events = await (await fetch(`${address}/reports/${job}/events`)).text();
  expect(JSON.parse([...events.matchAll(/^data: (.+)/gm)].at(-1)?.[1] ?? '')).toMatchObject({
    progress: 100,
    result: { month, registrations: 1 },
  });
  expect((await fetch(`${address}/reports/${mailJob}`, { method: 'DELETE' })).status).toBe(404);
  await start.printed(/ran CountRegistrations/);
  await start.printed(/BuildReport/);
  expect(read('reports.log')).toMatch(new RegExp(`^${month}\\D+1\\D*$`));

  expect((await post(`${address}/imports`, { lines: ' ' })).status).toBe(400);
  const lines = 'Grace,grace@example.com\nno address\n\nEdsger,edsger@example.com';
  const { batch } = (await (await post(`${address}/imports`, { lines })).json()) as { batch: string };
  await start.printed(/ran SendImportSummary/);
  expect(await (await fetch(`${address}/imports/${batch}`)).json()).toMatchObject({
    state: 'failed',
    total: 3,
    succeeded: 2,
    errors: [expect.stringContaining('Line 2')],
  });
  expect(read('outbox.log')).toContain('2 of 3');
  expect(await statusOf(`${address}/imports/${job}`)).toBe(404);

  await expectDuplicateFoundInChild(start, address);
  expect(await statusOf(`${address}/duplicates/${job}`)).toBe(404);

  const token = /\b[0-9a-f]{32}\b/.exec(mail['text'] ?? '')?.[0];
  expect(token).toBeDefined();
  expect(start.output).not.toContain(token);

  await expectOpenOnlyLocally(address);

  start.signal('SIGTERM');
  expect(await start.exit()).toBe(0);
  await expect(fetch(address)).rejects.toMatchObject({
    cause: { code: expect.stringMatching(/ECONNRE|SOCKET/) },
  });
});

// Release tier: each test starts three processes or more, and two signals count as one only within half a second.
describe('the sample', { tags: ['release'] }, () => {
  test('one button leads to the dashboard without a password, and starts jobs with steps and an isolated job', async () => {
    const start = new SampleProcess((await sampleFolder()).env, START);
    const address = await start.printed(ADDRESS);
    expect(await post(`${address}/demo`, {})).toMatchObject({ status: 200, url: `${address}/dashboard` });
    await start.printed(/Shipped book/);
    await start.printed(/Released piano/);
    await start.printed(/ran FindDuplicates/);
  });

  test('one Ctrl-C that arrives twice, from the terminal and from npm, ends both in order', async () => {
    const { env } = await sampleFolder();
    const start = new SampleProcess(env, START);
    await start.printed(/worker: started/);
    start.signal('SIGINT');
    start.signal('SIGINT');
    expect(await start.exit()).toBe(0);
    expect(start.output).toContain('worker: stopped');
  });

  test('when the worker dies, npm start ends the web application too and fails', async () => {
    const { env } = await sampleFolder();
    const start = new SampleProcess({ ...env, QUEUE_CONCURRENCY: 'many' }, START);
    const address = await start.printed(ADDRESS);
    expect(await start.exit()).toBe(1);
    expect(start.output).toMatch(/\b64\b/);
    await expect(fetch(address)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } });
  });

  test('when npm is ended, what npm start started ends with it', async () => {
    const { env } = await sampleFolder();
    const start = `require('node:child_process').spawn(process.execPath, ['${START}'], { stdio: 'inherit' })`;
    const npm = new SampleProcess({ ...env, npm_lifecycle_event: 'start' }, '-e', start);
    await npm.printed(/worker: started/);
    npm.signal('SIGKILL');
    // Its output is closed once the last process that has it has ended.
    await npm.exit();
    expect(npm.output).toContain('worker: stopped');
  });

  test('more waiting jobs than the limit make /health/backlog 503 until a worker has run them', async () => {
    const { env } = await sampleFolder();
    const migrate = new SampleProcess(env, 'dist/migrate.js');
    expect(await migrate.exit()).toBe(0);
    const web = new SampleProcess({ ...env, SAMPLE_BACKLOG_LIMIT: '2' }, 'dist/main.js');
    const address = await web.printed(ADDRESS);
    for (let pushed = 0; pushed < 2; pushed += 1) await post(`${address}/reports`, {});
    await untilOk(`${address}/health/backlog`);
    await post(`${address}/reports`, {});
    const answer = await fetch(`${address}/health/backlog`);
    expect(answer.status).toBe(503);
    expect(await answer.json()).toMatchObject({
      details: {
        mail: { status: 'up' },
        reports: { status: 'down', waiting: 3, maxWaiting: 2 },
      },
    });
    expect(await statusOf(`${address}/health/ready`)).toBe(200);

    const worker = new SampleProcess(env, 'dist/worker.js', '--queue=mail,reports');
    await untilOk(`${address}/health/backlog`);
    await worker.printed(/worker: started/);
    worker.signal('SIGTERM');
    expect(await worker.exit()).toBe(0);
    web.signal('SIGTERM');
    expect(await web.exit()).toBe(0);
  });
});

test('an order that waits for approval survives Ctrl-C and a restart', { tags: ['release'] }, async () => {
  const { env } = await sampleFolder();
  const first = new SampleProcess(env, START);
  const address = await first.printed(ADDRESS);
  const { job } = (await (await post(`${address}/orders`, { item: 'book' })).json()) as { job: string };
  await waitFor('the wait', async () =>
    (await (await fetch(`${address}/orders/${job}`)).text()).includes('approval'),
  );
  first.signal('SIGINT');
  expect(await first.exit()).toBe(0);
  const second = new SampleProcess(env, START);
  expect((await post(`${await second.printed(ADDRESS)}/orders/${job}/approve`, {})).status).toBe(202);
  await second.printed(/Shipped book/);
  expect((first.output + second.output).match(/Reserved book/g)).toHaveLength(1);
});
