// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { shop } from '../features/steps/support.js';
import { decrypting, KEY, keyed, NEW_KEY } from './support.js';

const NO_KEY = { encryption: undefined };

/** A site whose new processes take these options in turn. The job is pushed with the first. */
async function fleetOf(...fleet: object[]) {
  let started = 0;
  return shop(() => fleet[started++ % fleet.length]);
}

describe.each([
  ['a new key is added', [keyed(KEY), keyed(KEY, NEW_KEY)]],
  ['the new key is put first', [keyed(KEY, NEW_KEY), keyed(NEW_KEY, KEY)]],
  ['encryption is turned on or off', [keyed(KEY), decrypting(KEY)]],
  ['the last key is added or removed', [NO_KEY, decrypting(KEY)]],
])('while %s', (_, fleet) => {
  test.each([
    ['without a cursor', []],
    ['after the same cursors', [1, 2]],
  ])('a job that always crashes %s fails at the crash limit', async (__, cursors) => {
    const site = await fleetOf(...fleet);
    site.code = async (steps) => {
      await steps.run('load', () => 1);
      await steps.run('pages', async ({ checkpoint }) => {
        for (const cursor of cursors) await checkpoint(cursor);
        await site.crash();
      });
    };
    const job = await site.push();
    expect(await site.survive()).toBeLessThan(7);
    expect(await job.status()).toMatchObject({ error: { name: 'MaxAttemptsExceededException' } });
  });

  test('a job that moves its cursor before each crash goes on', async () => {
    const site = await fleetOf(...fleet);
    site.code = (steps) =>
      steps.run('pages', async ({ cursor = 0, checkpoint }) => {
        if (cursor === 10) return cursor;
        await checkpoint(cursor + 1);
        return site.crash();
      });
    const job = await site.push();
    expect([await site.survive(), await site.stateOf(job)]).toEqual([10, 'succeeded']);
  });
});

test('a worker without a key does not restart the crash limit of a job that has nothing encrypted', async () => {
  const site = await fleetOf(NO_KEY, keyed(KEY));
  site.code = (steps) => steps.run('render', site.crash);
  const job = await site.push();
  expect(await site.survive()).toBeLessThan(7);
  expect(await site.stateOf(job)).toBe('failed');
});
