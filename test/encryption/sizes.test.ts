// @module-tag no-server
// Ciphertext is a third larger. A value at its limit must still fit into its record, next to the others at theirs.
import { expect, test } from 'vitest';
import { MAX_STATE_BYTES } from '../../lib/contract/index.js';
import { defineJob } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { memoryServers, wrap } from '../support/feature-fixture.js';
import { connect, KEY, keyed, SECRET, sharedMemory } from './support.js';

const KIB = 1_024;
const Send = defineJob('send', { sensitive: ['token', 'file'] });
const Order = defineJob('order', { steps: true, sensitive: ['token', 'file'] });
/** As JSON, it has exactly this many bytes. */
const textOf = (bytes: number, start = '') => start.padEnd(bytes - 2, 'x');
const nameOf = (index: number) => String(index).padStart(100, 'n');
/** These arguments fill a record's room for a job. */
const LARGEST = { token: SECRET, file: textOf(191 * KIB, 'file').replaceAll('x', 'y') };

/** The built-in stores accept more than the contract allows, so this one notes the size of the largest record. */
async function open() {
  const { jobs: backend } = await memoryServers();
  const sizes = [0];
  const measure = (name, call, [writes]) => {
    if (name === 'write') sizes.push(...writes.map(({ put }) => Buffer.byteLength(put?.value ?? '')));
    return call();
  };
  const store = wrap(backend.stateStore(), {}, measure);
  const featureOptions = { stateStore: true, track: { args: true }, ...keyed(KEY) };
  const app = await connect(() => wrap(backend, { featureOptions, stateStore: () => store }));
  const assertNearlyFull = () => {
    expect(Math.max(...sizes)).toBeLessThanOrEqual(MAX_STATE_BYTES);
    expect(Math.max(...sizes)).toBeGreaterThan(0.75 * MAX_STATE_BYTES);
  };
  return { ...app, assertNearlyFull };
}

test.each([219, 256])(
  'a status keeps its arguments, its timeline, its log and a result of %i KiB with a secret',
  async (kib) => {
    const app = await open();
    const result = textOf(kib * KIB, SECRET);
    const ofChild = result.replaceAll('x', 'z');
    app.handle(Send, () => ofChild);
    app.handle(Order, async (_, delivery) => {
      const { steps } = delivery;
      await Promise.all(
        Array.from({ length: 275 }, (_, index) => steps.run(nameOf(index), () => textOf(200))),
      );
      const own = await steps.run('largest', () => textOf(256 * KIB));
      const child = await steps.job('child', new Send(LARGEST));
      for (let line = 0; line < 20; line += 1) delivery.log('€'.repeat(1_000));
      await delivery.progress(textOf(16 * KIB));
      return own.length === 256 * KIB - 2 && child === ofChild && result;
    });
    const job = app.queue.job(await app.queue.push(new Order(LARGEST)));
    await app.workers.start();
    expect((await job.result()) === result).toBe(true);
    expect((await job.details()).args.data.file === LARGEST.file).toBe(true);
    app.assertNearlyFull();
  },
);

test('a parked job keeps its arguments, 100 cursors and 100 signals', { tags: ['release'] }, async () => {
  const app = await open();
  const got = [];
  app.handle(Order, async (_, { steps }) => {
    const page = async ({ checkpoint }) => (
      await checkpoint(textOf(700)),
      Promise.reject(new Error('Down.'))
    );
    await Promise.allSettled(Array.from({ length: 100 }, (_, index) => steps.run(`page ${index}`, page)));
    const waits = Array.from({ length: 45 }, (_, wait) =>
      steps.waitFor(`wait ${wait}`, {
        signals: Array.from({ length: 20 }, (_, index) => nameOf(100 + wait * 20 + index)),
      }),
    );
    await Promise.race([...waits, steps.waitFor('go')]);
    for (let index = 0; index < 99; index += 1) got.push((await steps.waitFor(nameOf(index))).data.length);
  });
  const job = app.queue.job(await app.queue.push(new Order(LARGEST)));
  await app.workers.start();
  await waitFor('the wait', async () => (await app.admin.steps.count('default')) === 1);
  for (let index = 0; index < 99; index += 1)
    await job.signal(nameOf(index), textOf(3_000), { key: String(index) });
  await job.signal('go', textOf(3_000));
  await job.result();
  expect(got).toEqual(Array.from({ length: 99 }, () => 2_998));
  app.assertNearlyFull();
});

test('a value above its smaller limit is rejected, and nothing is stored', async () => {
  const app = await (await sharedMemory()).open(KEY);
  const tooLarge = { code: 'UNSERIALIZABLE_JOB' };
  await expect(app.queue.push(new Order({ file: textOf(193 * KIB) }))).rejects.toMatchObject(tooLarge);
  await expect(app.queue.push(new Send({ file: textOf(12 * KIB * KIB) }))).rejects.toMatchObject(tooLarge);
  expect(await app.queue.size()).toBe(0);
  const job = app.queue.job(await app.queue.push(new Order({})));
  await expect(job.signal('go', textOf(3_001))).rejects.toMatchObject({ code: 'INVALID_QUEUE_ARGUMENT' });
  app.handle(Order, (_, { steps }) => steps.run('page', ({ checkpoint }) => checkpoint(textOf(701))));
  await app.workers.start();
  await expect(job.result()).rejects.toThrow('InvalidStepException');
});

test('the largest job runs', async () => {
  const app = await (await sharedMemory({ track: true })).open(KEY);
  const file = textOf(12 * KIB * KIB - KIB);
  app.handle(Send, ({ data }) => data.file === file);
  await app.workers.start();
  expect(await app.queue.job(await app.queue.push(new Send({ file }))).result()).toBe(true);
});
