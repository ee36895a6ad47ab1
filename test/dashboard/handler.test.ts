// @module-tag no-server
import { get as httpGet } from 'node:http';
import { describe, expect, test } from 'vitest';
import { ASSETS } from '../../lib/dashboard/assets.generated.js';
import { ACTIONS } from '../../lib/dashboard/actions.js';
import { type BackendFactory, ConnectionFailed, memory } from '../../lib/index.js';
import { commandLine } from '../cli/support/command-line.js';
import { migrateSqlQueue, sql } from '../../lib/sql.js';
import { failJob } from '../cli/support/fail-job.js';
import { sqliteStore } from '../cli/support/sqlite-store.js';
import { newJob } from '../support/backends/jobs.js';
import { deferred, waitFor } from '../support/eventually.js';
import { type Interceptor, wrap } from '../support/feature-fixture.js';
import { temporaryFile } from '../support/sql/files.js';
import { MARKUP, Pay, startDashboard } from './support.js';

const basic = (password: string) => ({ authorization: `Basic ${btoa(`any:${password}`)}` });
const intercepted =
  (intercept: Interceptor): BackendFactory =>
  async (context) =>
    wrap(await memory()(context), {}, intercept);
const PAUSE = { do: 'pause-queue', queue: 'pay' };

test.each([
  {},
  { guards: [] },
  { guards: [undefined] },
  { password: undefined },
  { password: '' },
  { password: 'a', readonly: true },
])('the module does not boot with %o', async (options) => {
  await expect(startDashboard(options as never)).rejects.toMatchObject({
    name: 'QueueConfigurationException',
  });
});

describe.each(['express', 'fastify'])('on %s', (platform) => {
  test('pages, assets and changes need both the guard and the password', async () => {
    class Guard {
      canActivate = (context: any) => context.switchToHttp().getRequest().headers['x-admin'] === 'yes';
    }
    const { get, post, origin } = await startDashboard({ guards: [Guard], password: 'p:w' }, { platform });
    const statuses = async (headers: Record<string, string>) =>
      (
        await Promise.all([
          get({}, { headers }),
          get({ asset: 'live.js' }, { headers }),
          post(PAUSE, { origin, ...headers }),
        ])
      ).map(({ status }) => status);
    expect(await statuses(basic('p:w'))).toEqual([403, 403, 403]);
    expect(await statuses({ 'x-admin': 'yes', ...basic('w') })).toEqual([401, 401, 401]);
    expect(await statuses({ 'x-admin': 'yes', ...basic('p:w') })).toEqual([200, 200, 303]);
  });

  test('only a same-origin POST changes something, and it is logged', async () => {
    const { get, post, queue, origin, logged } = await startDashboard(
      { allowAnonymous: true, userOf: () => 'ada' },
      { platform },
    );
    for (const headers of [
      {},
      { origin: 'null' },
      { origin: 'http://other.test' },
      { origin, 'sec-fetch-site': 'same-site' },
    ])
      expect((await post(PAUSE, headers as never)).status).toBe(403);
    await get({ ...PAUSE, page: 'confirm' });
    expect((await queue.counts('pay')).paused).toBe(false);
    expect((await post({ ...PAUSE, back: '//other.test' })).location).toMatch(/^\?/);
    expect((await queue.counts('pay')).paused).toBe(true);
    expect(logged).toEqual([expect.stringContaining('ada')]);
  });
});

test('read-only mode rejects every action, and offers none', async () => {
  const { get, post } = await startDashboard({ allowAnonymous: true, readOnly: true });
  for (const name of Object.keys(ACTIONS)) expect((await post({ do: name, queue: 'pay' })).status).toBe(403);
  expect((await get({ page: 'queue', queue: 'pay' })).text).not.toContain('method="post"');
});

test('authorize() is asked about the queue that a job is in, and not the one in the URL', async () => {
  const { get, post, queue } = await startDashboard({
    allowAnonymous: true,
    authorize: (_request, _action, name) => name === 'pay',
  });
  const job = newJob({ queue: 'payroll' });
  await failJob(queue.connection.backend, job);
  expect((await get({ page: 'job', queue: 'pay', id: job.id })).status).toBe(403);
  expect((await post({ do: 'delete-job', queue: 'pay', id: job.id })).status).toBe(403);
  expect((await post({ do: 'delete-failures', queue: 'pay,payroll' })).status).toBe(403);
  for (const query of ['', 'page=failures', 'page=search', `page=search&text=${job.id}`])
    expect((await get(query)).text).not.toContain('payroll');
});

test('on every linked page, text stays text and sensitive values are absent', async () => {
  const { get, queue, admin, workers } = await startDashboard();
  await queue.push(new Pay(MARKUP), { group: MARKUP, metadata: { [MARKUP]: MARKUP } });
  await queue.push(new Pay(MARKUP), { group: MARKUP, delaySeconds: 600 });
  await queue.flow(
    { [MARKUP]: new Pay(MARKUP), last: { job: new Pay('b'), after: [MARKUP] } },
    { name: MARKUP },
  );
  await admin.schedules.upsert(MARKUP, { everySeconds: 86_400, job: new Pay(MARKUP) });
  await workers.start({ name: MARKUP });
  await waitFor('the failures', async () => (await queue.counts('pay')).failed === 2);
  const queries = new Set([
    '',
    String(new URLSearchParams({ page: 'search', text: MARKUP, [MARKUP]: MARKUP })),
  ]);
  for (const query of queries) {
    const { status, text } = await get(query);
    expect(status, query).toBe(200);
    expect(text, query).not.toMatch(/<x-injected|hunter2|unavailable/);
    for (const [, url] of text.replaceAll('&#38;', '&').matchAll(/href="\?(page=[^"#]*)/g))
      if (!url!.includes('range=')) queries.add(url!);
  }
  const pages = [...queries].map((query) => new URLSearchParams(query).get('page'));
  expect(pages).toEqual(expect.arrayContaining(['job', 'batch', 'queue', 'workers', 'schedules']));
});

test(
  'a job of nearly 16 MiB and a malformed one open as small pages, and the assets stay under 100 KB',
  { tags: ['release'] },
  async () => {
    const { get, queue } = await startDashboard();
    const large = await queue.push(new Pay('x'.repeat(16 * 2 ** 20 - 1_000)));
    const malformed = { ...newJob({ queue: 'pay' }), body: '{hunter2' };
    await queue.connection.backend.store([malformed]);
    for (const query of [`page=job&id=${large}`, `page=job&id=${malformed.id}`, 'page=queue&queue=pay']) {
      const { status, text } = await get(query);
      expect([status, text.length < 100_000, text.includes('hunter2')]).toEqual([200, true, false]);
    }
    expect(Buffer.byteLength([...ASSETS.values()].join(''))).toBeLessThan(100_000);
  },
);

test('actions steer jobs, groups and limits, and invalid input changes nothing', async () => {
  const { post, queue, admin } = await startDashboard();
  const id = (await queue.push(new Pay('a'), { track: false, group: 'g' }))!;
  const run = async (name: string, form = {}) => (await post({ do: name, queue: 'pay', id, ...form })).status;
  expect(await run('reschedule-job', { delay: '7' })).toBe(400);
  await run('reschedule-job', { delay: '7d' });
  expect(await queue.counts('pay')).toMatchObject({ delayed: 1 });
  await run('run-job');
  await run('clear', { group: 'other' });
  expect(await queue.counts('pay')).toMatchObject({ ready: 1 });
  expect(await run('set-limits', { concurrency: '2', rate: 'fast' })).toBe(400);
  await run('set-limits', { concurrency: '', rate: '100/1m', groupConcurrency: '3' });
  expect((await admin.limits('pay')).override).toEqual({
    rate: { max: 100, perSeconds: 60, burst: 1, pace: expect.any(Object) },
    perGroup: { concurrency: 3 },
  });
  expect([await run('cancel-job'), await run('cancel-job')]).toEqual([303, 404]);
});

test('a long change asks with the number of jobs, and then shows its progress', async () => {
  const gate = deferred();
  let retries = 0;
  const backend = intercepted((name, call) =>
    name === 'retryFailed' && (retries += 1) > 10 ? gate.promise.then(call) : call(),
  );
  const { get, post, queue } = await startDashboard(undefined, { connections: { default: backend } });
  for (let n = 0; n < 18; n += 1)
    await failJob(queue.connection.backend, newJob({ queue: 'pay' }), n < 17 ? 'timeout' : 'other');
  const form = { do: 'retry-failures', queue: 'pay', error: 'timeout' };
  expect((await get({ page: 'confirm', ...form })).text).toContain(' 17 ');
  const { location } = await post(form);
  expect((await get(location!)).text).toContain('value="10" max="17"');
  gate.resolve();
  await waitFor('the end', async () => !(await get(location!)).text.includes('<progress'));
  expect(await queue.counts('pay')).toMatchObject({ ready: 17, failed: 1 });
});

test('viewers share their reads, a connection that is down hides no other, and a missing feature is named', async () => {
  let counts = 0;
  const connections = {
    default: intercepted((name, call) => (name === 'count' && (counts += 1), call())),
    broken: intercepted((name, call) =>
      name === 'close' ? call() : Promise.reject(new ConnectionFailed('db.internal')),
    ),
  };
  const { get } = await startDashboard(undefined, { connections });
  const pages = await Promise.all(Array.from({ length: 10 }, () => get({})));
  expect(counts).toBeLessThan(3);
  for (const part of ['queue=pay', 'unavailable', 'monitoring: true']) expect(pages[0]?.text).toContain(part);
  expect(pages[0]?.text).not.toContain('db.internal');
  expect((await get({ page: 'schedules' })).text).toContain('stateStore: true');
});

test.each([false, true])(
  'the command needs its password and a local Host (--show-args: %s)',
  async (showsArgs) => {
    const { env, backend } = await sqliteStore();
    const job = newJob();
    await backend.store([
      { ...job, body: JSON.stringify({ ...JSON.parse(job.body), args: { token: 'hunter2' } }) },
    ]);
    const [stop, printed] = [new AbortController(), deferred<string>()];
    const result = commandLine(['dashboard', '--port=0', '--json', ...(showsArgs ? ['--show-args'] : [])], {
      env,
      stop: stop.signal,
      onWrite: printed.resolve,
    });
    const { url, password } = JSON.parse(await printed.promise);
    expect((await fetch(url)).status).toBe(401);
    const foreign = await new Promise((resolve) =>
      httpGet(url, { headers: { host: 'other.test', ...basic(password) } }, (response) =>
        resolve(response.resume().statusCode),
      ),
    );
    expect(foreign).toBe(403);
    const page = await fetch(`${url}?page=job&id=${job.id}`, { headers: basic(password) });
    expect([page.status, (await page.text()).includes('hunter2')]).toEqual([200, showsArgs]);
    stop.abort();
    expect((await result).code).toBe(0);
  },
);

test.each([true, false])(
  'the overview has the outbox, with a link if its connection is shown (%s)',
  async (isShown) => {
    const connection = { driver: 'sqlite', file: await temporaryFile() } as const;
    await migrateSqlQueue(connection);
    const { get } = await startDashboard(
      { allowAnonymous: true, connections: isShown ? ['default', 'db'] : ['default'] },
      { connections: { default: memory({ outbox: 'db' }), db: sql({ connection }) } },
    );
    const { text } = await get({});
    expect([text.includes('outbox'), text.includes('connection=db')]).toEqual([true, isShown]);
    expect((await get({ page: 'confirm', do: 'clear', queue: 'pay' })).text).toContain('outbox');
  },
);

test('a job deep in a long queue opens after a full scan, and a hidden queue is not named', async () => {
  const backend: BackendFactory = async (context) =>
    wrap(Object.assign(await memory()(context), { locateJob: async () => undefined }), {}, (_, call) =>
      call(),
    );
  const { get, post, queue } = await startDashboard(
    { allowAnonymous: true, authorize: (_request, _action, name) => name === 'pay' },
    { connections: { default: backend } },
  );
  const id = (await queue.push(new Pay('deep')))!;
  await queue.push(new Pay('a'), { queue: 'payroll' });
  expect((await get({ page: 'job', id })).text).not.toContain('payroll');
  expect((await get({ page: 'job', id, queue: 'pay' })).text).toContain('scanAll=true');
  const target = { id, queue: 'pay', scanAll: 'true' };
  expect((await get({ page: 'job', ...target })).text).toContain('name="scanAll"');
  expect((await post({ do: 'cancel-job', ...target })).status).toBe(303);
});
