// @module-tag no-server
import { expect, test } from 'vitest';
import { memory } from '../../lib/index.js';
import { Site } from '../features/steps/support.js';
import { memoryServers } from '../support/feature-fixture.js';
import { formIn, MARKUP, Pay, startDashboard } from './support.js';

const padded = (text: string) => `\u00a0 ${text} \u200b\t`;
const invalidField = ({ text }) =>
  /<input name="(\w+)" value="([^"]*)"[^>]*aria-invalid/.exec(text)?.slice(1);
const problemIn = ({ text }) => /role="alert">(.*?)</.exec(text)?.[1];

async function waitingFor(name: string) {
  const site = new Site(await memoryServers());
  site.code = async (steps) => (await steps.waitFor(name)).data;
  const job = await site.push();
  await site.drain();
  const app = await startDashboard(undefined, { connections: { default: () => site.main.backend } });
  return { ...app, site, job, form: formIn(await app.get({ page: 'job', id: job.id }), 'signal-job') };
}

test('every term, id and queue name is trimmed', async () => {
  const { get, queue } = await startDashboard();
  const id = await queue.push(new Pay('order-4790'), { group: 'acme', metadata: { tenant: 'north' } });
  for (const params of [
    { page: 'search', text: padded('4790') },
    { page: 'search', text: padded(id) },
    { page: 'search', text: padded('') },
    { page: 'search', group: padded('acme'), name: padded(`Pay${MARKUP}`), since: padded('1h') },
    { page: 'search', metadata: padded('tenant = north'), since: '2020-01-31\u00a009:00' },
    { page: 'queue', queue: padded('pay') },
    { page: 'job', id: padded(id), queue: padded('pay') },
  ])
    expect((await get(params)).text, JSON.stringify(params)).toContain('order-4790');
});

test('the buttons of a group whose name ends with a space do not change another group', async () => {
  const { get, post, queue, admin } = await startDashboard();
  await queue.push(new Pay('a'), { group: 'acme ' });
  const page = await get('page=queue&queue=pay');
  await queue.push(new Pay('b'), { group: 'acme' });
  await post(formIn(page, 'pause-group'));
  expect((await admin.limits('pay')).pausedGroups).toEqual(['acme ']);
  expect(page.text).toMatch(/name="group" value="acme "><input type="hidden" name="exact" value="group"/);
  await post(
    formIn(
      await get({ page: 'confirm', do: 'clear', queue: 'pay', group: 'acme ', exact: 'group' }),
      'clear',
    ),
  );
  expect((await admin.search({ states: ['ready'] })).jobs).toMatchObject([{ group: 'acme' }]);
});

test.each(['approve', 'approve '])('a pasted signal wakes a job that waits for %j', async (name) => {
  const { post, form, site, job } = await waitingFor(name);
  await post({ ...form, signal: padded('approve'), data: padded('{"by":\u00a0"Ada\u00a0L"}') });
  await site.drain();
  expect(await job.status()).toMatchObject({ state: 'succeeded', result: { by: 'Ada\u00a0L' } });
});

test('a limit may have spaces, and "None" lifts it', async () => {
  const { post, admin } = await startDashboard();
  const values = {
    concurrency: padded('None'),
    rate: '100\u00a0/ min',
    groupConcurrency: padded('3'),
    groupRate: 'NONE ',
  };
  await post({ do: 'set-limits', queue: 'pay', ...values });
  expect((await admin.limits('pay')).override).toMatchObject({
    concurrency: null,
    rate: { max: 100, perSeconds: 60 },
    perGroup: { concurrency: 3, rate: null },
  });
});

/** Sends each bad value, and expects the form again, with that value marked and the others kept. */
async function expectKept(post, form: object, others: object, badValues: [name: string, value: string][]) {
  for (const [name, value] of badValues) {
    const response = await post({ ...form, ...others, [name]: value });
    expect([response.status, invalidField(response)]).toEqual([400, [name, value]]);
    expect(problemIn(response)).not.toMatch(/\w\(\)|Seconds|perGroup/);
    expect(response.text).toContain('data-live="false"');
    for (const [other, kept] of Object.entries({ ...others, [name]: value }))
      expect(response.text).toContain(`name="${other}" value="${kept}"`);
  }
}

test.each(['5/m', '05/1m', '5 / 60s'])('the rate %j is five jobs a minute', async (rate) => {
  const { get, post, admin } = await startDashboard(undefined, {
    connections: { default: memory({ limits: { pay: { concurrency: 1 } } }) },
  });
  await post({ ...formIn(await get('page=queue&queue=pay'), 'set-limits'), rate });
  expect((await admin.limits('pay')).override).toMatchObject({ rate: { max: 5, perSeconds: 60 } });
});

test('a bad limit keeps the form, and changes nothing', async () => {
  const limits = { pay: { perGroup: { concurrency: 1, ordered: true } } };
  const { get, post, admin } = await startDashboard(undefined, {
    connections: { default: memory({ limits }) },
  });
  const form = formIn(await get('page=queue&queue=pay'), 'set-limits');
  await expectKept(post, form, {}, [['concurrency', '']]);
  await expectKept(post, form, { concurrency: '5', rate: '10/1s' }, [
    ['concurrency', '0'],
    ['concurrency', '1.5'],
    ['concurrency', '9'.repeat(30)],
    ['rate', '100'],
    ['rate', '0/1m'],
    ['rate', '5/0s'],
    ['rate', '5/constructor'],
    ['groupRate', 'fast'],
    ['groupConcurrency', '2'],
    ['groupConcurrency', 'none'],
  ]);
  expect((await admin.limits('pay')).override).toBeNull();
});

test('a bad delay keeps the form, and stays text', async () => {
  const { get, post, queue } = await startDashboard();
  const form = formIn(await get({ page: 'job', id: await queue.push(new Pay('a')) }), 'reschedule-job');
  await expectKept(
    post,
    form,
    {},
    ['', '30', 'm', 'tomorrow', '-5m', `${'9'.repeat(20)}d`].map((value) => ['delay', value]),
  );
  expect((await post({ ...form, delay: MARKUP })).text).not.toContain('<x-injected');
  expect(await queue.counts('pay')).toMatchObject({ ready: 1 });
});

test('a bad signal keeps the form, and one that comes too late says so', async () => {
  const { post, form, job, site } = await waitingFor('approve');
  await expectKept(post, form, { signal: 'approve', data: '1' }, [
    ['signal', ''],
    ['signal', 'a'.repeat(101)],
    ['data', 'yes'],
    ['data', `[${'1,'.repeat(3_000)}1]`],
  ]);
  await job.signal('approve');
  await site.drain();
  expect((await post({ ...form, signal: 'approve' })).status).toBe(409);
});

test.each(['page=search', 'page=failures', 'page=queue&queue=pay&state=failed'])(
  'a bad filter is marked in its form on %s',
  async (page) => {
    const { get } = await startDashboard();
    for (const [name, value] of [
      ['metadata', 'acme'],
      ['since', 'today'],
      ['until', '2030-02-30'],
    ])
      expect(invalidField(await get(`${page}&${name}=${value}`))).toEqual([name, value]);
    expect(invalidField(await get(`${page}&since=1h&until=2h`))).toEqual(['since', '1h']);
    expect((await get(`${page}&group=${'g'.repeat(200)}`)).text).not.toContain('must be');
  },
);
