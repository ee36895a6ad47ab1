// @module-tag no-server
import { expect, it } from 'vitest';
import { FailJobException } from '../../../lib/index.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { childOf, DAY, Order, shop, throwing } from './support.js';

class CardError extends Error {
  code = 'card_declined';
  statusCode = 402;
  isFinal = true;
}

it.for([
  ['a plain child', LabelledJob, new CardError('Declined.', { cause: new Error('No funds.') })],
  ['a child that has undone its steps', Order, new CardError('Declined.')],
  ['a fatal error', LabelledJob, new FailJobException('Declined.')],
  ['a thrown string', LabelledJob, 'Declined.'],
])("shows what a step's error shows, in each replay: %s", async ([, Child, error]) => {
  const site = await shop();
  const seen: object[] = [];
  const note = ({ cause }) => seen.push({ ...cause, stack: cause.stack });
  site.plain = throwing(error);
  await site.begin(async (steps, label) => {
    if (label === 'child') return site.charge(steps).then(throwing(error));
    await steps.job('child', new Child('child'), site.here).catch(note);
    await steps.run('step', throwing(error)).catch(note);
    await steps.sleep('nap', { seconds: 1 });
  });
  await site.pass(1);
  expect(seen).toEqual(Array(4).fill(seen[1]));
});

it('keeps the fields of a thrown plain object', async () => {
  const site = await shop();
  site.plain = throwing({ code: '23505', message: 'Duplicate.' });
  const job = await site.begin((steps) =>
    steps.job('child', new LabelledJob('child'), site.here).catch(({ cause }) => cause.code),
  );
  expect(await job.result()).toBe('23505');
});

it('keeps the fields after the child has left the history', async () => {
  const site = await shop();
  site.plain = throwing(new CardError('Declined.'));
  const job = await site.begin((steps) =>
    steps.job('child', new LabelledJob('child'), { queue: 'other' }).catch(({ cause }) => cause.code),
  );
  await site.work('other');
  site.clock.ms += 29 * DAY * 1_000;
  expect(await site.stateOf(await childOf(job))).toBeUndefined();
  await site.drain();
  expect(await job.result()).toBe('card_declined');
});

it.for(['JOB_CANCELLED', 'UNSERIALIZABLE_RESULT'])('has the code %s', async (code) => {
  const site = await shop();
  site.plain = () => new Map();
  const job = await site.begin((steps) =>
    steps.job('child', new LabelledJob('child'), { queue: 'other' }).catch(({ cause }) => cause.code),
  );
  if (code === 'JOB_CANCELLED') await site.main.queue.job((await childOf(job)).id).cancel();
  await site.work('other').then(() => site.drain());
  expect(await job.result()).toBe(code);
});

it("passes a child's secrets to the handlers above it, and to no viewer", async () => {
  const site = await shop();
  const job = await site.begin(async (steps, label) => {
    if (label === 'order') return steps.job('child', new Order('child'), site.here);
    if (label === 'grandchild') {
      const token = await steps.run('login', () => 'tok-step', { sensitive: true });
      throw Object.assign(new Error('Rejected tok-argument.'), { token });
    }
    await steps.job('pay', new Order('grandchild', 'tok-argument'), site.here).catch(async (error) => {
      await steps.run('copy', site.note(`${error.cause.message} ${error.cause.token}`));
      await steps.sleep('nap', { seconds: 1 });
      throw error;
    });
  });
  await site.pass(1);
  expect([site.ran, await site.stateOf(job)]).toEqual([['Rejected tok-argument. tok-step'], 'failed']);
  const { jobs } = await site.admin.failed.list();
  const shown = await Promise.all(
    jobs.map(async ({ id, failure }) => [failure, await site.admin.explain(id)]),
  );
  expect(shown).toHaveLength(3);
  expect(JSON.stringify([shown, site.main.logged('job.failed')])).not.toContain('tok-');
});

it("has the error of the child's failed step as its own cause", async () => {
  const site = await shop();
  const job = await site.begin((steps, label) =>
    label === 'child'
      ? site.charge(steps).then(() => steps.run('pay', throwing(new CardError('Declined.'))))
      : steps
          .job('child', new Order('child'), site.here)
          .catch(({ cause }) => [cause.code, cause.step, cause.cause instanceof Error, cause.cause?.code]),
  );
  expect(await job.result()).toEqual(['STEP_FAILED', 'pay', true, 'card_declined']);
});

it.for(['in a step', 'outside its steps'])(
  'shows no part of a secret that is too long for an error thrown %s',
  async (where) => {
    const site = await shop();
    const secret = `tok-${'x'.repeat(16_000)}`;
    const fail = throwing(new Error(`Rejected ${secret}.`));
    const job = await site.begin((steps, label) => {
      if (label === 'order') return steps.job('child', new Order('child', secret), site.here);
      return where === 'in a step' ? steps.run('pay', fail) : site.charge(steps).then(fail);
    });
    expect(await site.stateOf(job)).toBe('failed');
    expect(JSON.stringify([await job.status(), site.main.logged('job.failed')]).includes('tok-')).toBe(false);
  },
);
