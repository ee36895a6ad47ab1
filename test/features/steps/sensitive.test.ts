// @module-tag no-server
import { expect, it, vi } from 'vitest';
import { REDACTED } from '../../../lib/jobs/index.js';
import { Order, shop, throwing } from './support.js';

const SENSITIVE = { sensitive: true };

/** Everything that a viewer can read about a job. */
async function shownOf({ admin, main }, { id }) {
  const failures = (await admin.failed.list()).jobs.map(({ failure }) => failure);
  return JSON.stringify([
    await admin.explain(id),
    failures,
    await admin.steps.owing(),
    main.logged('job.failed'),
  ]);
}

it('shows a sensitive value only to the handler', async () => {
  const site = await shop();
  const job = await site.begin(async (steps, _, delivery) => {
    delivery.log('Begins.');
    const { token } = await steps.run('login', () => ({ token: 'tok-123' }), {
      sensitive: true,
      undo: (value) => throwing(new Error(value.token))(),
    });
    delivery.log(token);
    await steps.sleep('nap', { seconds: 1 });
    await steps.run('url', site.note(`/?t=${token}`));
    throw new Error(token);
  });
  expect((await job.steps()).steps[0]).toMatchObject({ name: 'login', value: REDACTED });
  await site.pass(1);
  expect([site.ran, await site.owed()]).toEqual([['/?t=tok-123'], ['login']]);
  expect(await shownOf(site, job)).not.toContain('tok-123');
});

it.for([
  ['a number', 4_242_424_242, (steps, secret) => steps.run('card', () => secret, SENSITIVE)],
  ['a signal', 'tok-123', (steps) => steps.waitFor('code', SENSITIVE).then(({ data }) => data)],
  [
    'the result of a child',
    'tok-123',
    (steps, _, here) => steps.job('login', new Order('child'), here).then(({ token }) => token),
  ],
])('hides %s from the steps that follow', async ([, secret, fetch]) => {
  const site = await shop();
  const job = await site.begin(async (steps, label) => {
    if (label === 'child')
      return { token: await steps.run('login', () => secret, SENSITIVE), user: 'ada-lovelace' };
    const value = await fetch(steps, secret, site.here);
    await steps.run('copy', () => (site.ran.push(value), { value, user: 'ada-lovelace' }));
    await steps.sleep('nap', { seconds: 1 });
    throw new Error(`${value} was declined.`);
  });
  await job.signal('code', secret).then(() => site.drain());
  await site.pass(1);
  expect([site.ran, await site.stateOf(job)]).toEqual([[secret], 'failed']);
  expect(await shownOf(site, job)).not.toContain(String(secret));
  expect(await shownOf(site, job)).toContain('ada-lovelace');
});

it('hides a stored value once a deploy has marked its step', async () => {
  const site = await shop();
  const code = (options) => async (steps) => {
    const token = await steps.run('login', () => 'tok-123', options);
    await steps.run('url', () => `/?t=${token}`);
    await steps.waitFor('first').then(() => steps.waitFor('second'));
    return token;
  };
  const job = await site.begin(code({}));
  site.code = code(SENSITIVE);
  await job.signal('first').then(() => site.drain());
  expect(await shownOf(site, job)).not.toContain('tok-123');
  await job.signal('second').then(() => site.drain());
  expect(await job.result()).toBe('tok-123');
});

it.for([
  [(token) => new Order(token), 1],
  [(token) => new Order('child', token), 0],
])('warns if a child would show the value in its arguments', async ([childOf, warnings]) => {
  const site = await shop();
  const warn = vi.spyOn(site.main.connection.reporter, 'warn');
  await site.begin(async (steps) =>
    steps.job('child', childOf(await steps.run('login', () => 'tok-123', SENSITIVE))),
  );
  expect(warn).toHaveBeenCalledTimes(warnings);
  expect(JSON.stringify(warn.mock.calls)).not.toContain('tok-123');
});

it('keeps a value that is too large only in its redacted form', async () => {
  const site = await shop();
  const job = await site.begin(async (steps) => {
    const year = await steps.run('card', () => 2_027, SENSITIVE);
    return (await steps.run('years', () => Array(25_000).fill(year))).length;
  });
  expect(await job.result()).toBe(25_000);
});

it('shows that a wait has timed out', async () => {
  const site = await shop();
  const job = await site.begin((steps) =>
    steps.waitFor('code', { ...SENSITIVE, timeoutSeconds: 1 }).then(() => steps.sleep('nap', { seconds: 1 })),
  );
  await site.pass(1).then(() => site.pass(1));
  expect((await job.steps()).steps[0].value).toBeNull();
});
