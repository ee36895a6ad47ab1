// @module-tag no-server
import { expect, test, vi } from 'vitest';
import { sleep } from '../../../lib/internal/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { type Code, manualSite } from './support.js';

/** 135 of these exceed the limit. */
const page = (number: number) => String(number).padEnd(250_000, 'x');

const readsPages =
  (count: number, ran: string[]): Code =>
  async (steps) => {
    await steps.run('first', () => 'first', { undo: (value) => ran.push(`undo ${value}`) });
    for (let number = 0; number < count; number += 1) {
      const value = await steps.run(`page-${number}`, () => (ran.push('page'), page(number)));
      if (value !== page(number)) throw new Error('The value has changed.');
    }
    await steps.sleep('pause', { seconds: 1 });
  };

test('a job within the limit gets its large values back at a replay', async () => {
  const site = await manualSite();
  const job = await site.begin(readsPages(20, site.ran));
  await site.pass(2);
  expect(await job.status()).toMatchObject({ state: 'succeeded' });
  expect(site.ran).toHaveLength(20);
});

test('a job starts no step beyond the limit, fails and is undone', async () => {
  const site = await manualSite();
  const job = await site.begin(readsPages(140, site.ran));
  await site.pass(2);
  expect(await job.status()).toMatchObject({ state: 'failed', error: { name: 'InvalidStepException' } });
  expect(site.ran).toEqual([...Array(135).fill('page'), 'undo first']);
});

test(
  'parallel steps store no large value beyond the limit, unless an undo needs it',
  { tags: ['release'] },
  async () => {
    const site = await manualSite();
    const job = await site.begin(async (steps) => {
      const pages = Array.from({ length: 200 }, (_, number) =>
        steps.run(`page-${number}`, () => page(number)),
      );
      const later = () => sleep(50).then(() => page(0));
      await Promise.all([
        ...pages,
        steps.run('last', later, { undo: (value) => site.ran.push(`undo ${value.length}`) }),
      ]);
    });
    await site.pass(2);
    expect(await job.status()).toMatchObject({ state: 'failed', error: { name: 'InvalidStepException' } });
    expect(site.ran).toEqual(['undo 250000']);
  },
);

test('the results of children count towards the limit', { tags: ['release'] }, async () => {
  const site = await manualSite();
  site.plain = () => page(0);
  const job = await site.begin((steps) => {
    const child = (_: unknown, number: number) =>
      steps.job(`child-${number}`, new LabelledJob('child'), { queue: 'children' });
    return Promise.all(Array.from({ length: 140 }, child)).then(() => undefined);
  });
  await site.work('children');
  await site.passEach(2, 2);
  expect(await job.status()).toMatchObject({ state: 'failed', error: { name: 'InvalidStepException' } });
});

test('a job that was pushed without the limit finishes', { tags: ['release'] }, async () => {
  const site = await manualSite();
  const stringify = JSON.stringify;
  const earlier = vi
    .spyOn(JSON, 'stringify')
    .mockImplementation((value) => stringify(value)?.replace(/,\\*"maxBytes\\*":\d+/, ''));
  const job = await site.push().finally(() => earlier.mockRestore());
  site.code = readsPages(140, site.ran);
  await site.passEach(2, 2);
  expect(await job.status()).toMatchObject({ state: 'succeeded' });
});
