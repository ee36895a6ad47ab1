// @module-tag no-server
// A queue can lose its last worker by a crash or by a shutdown. Only a crash needs attention, for as long as nobody takes over.
import { describe, expect, test } from 'vitest';
import { useVirtualTime } from '../support/time.js';
import { concernsOf, pagesOf, pass, stage } from './incident-stage.js';

useVirtualTime();

const levelsOf = async (staged) => (await concernsOf(staged)).map(({ cause, level }) => `${cause}: ${level}`);

describe('a worker that has died without a successor', () => {
  test.each([45, 400])('is reported after %i s, and so are new jobs at once', async (seconds) => {
    const staged = await stage();
    (await staged.work(3)).kill();
    await pass(seconds);
    expect(await levelsOf(staged)).toEqual(['silent-worker: warning']);

    await staged.push('0', 20);
    await pass(10);
    expect(await levelsOf(staged)).toEqual(['no-worker: warning']);
    const ofOneQueue = pagesOf(staged, { authorize: (_, __, queue) => queue === staged.site.name });
    expect(await ofOneQueue()).not.toContain('badge good');
    await pass(50);
    expect(await levelsOf(staged)).toEqual(['no-worker: problem']);

    await staged.work(3);
    expect(await levelsOf(staged)).toEqual([]);
  });

  test('is reported although the workers of another queue run, but not for that queue', async () => {
    const staged = await stage();
    (await staged.work(3)).kill();
    await staged.work(0, { queues: ['other'] });
    for (const seconds of [60, 300]) {
      await pass(seconds);
      expect(await levelsOf(staged)).toEqual(['silent-worker: warning']);
      const ofOther = await staged.admin.findings({ queues: ['other'] });
      expect(ofOther.filter(({ level }) => level !== 'ok')).toEqual([]);
    }
  });

  test.each(['before', 'after'])('is reported if its peer has shut down just %s', async (when) => {
    const staged = await stage();
    const [doomed, peer] = [await staged.work(3), await staged.work(3)];
    if (when === 'after') doomed.kill();
    await peer.stop();
    doomed.kill();
    await pass(400);
    expect(await levelsOf(staged)).toEqual(['silent-worker: warning']);
  });

  test('is reported if it was the first after a time without workers', async () => {
    const staged = await stage();
    await (await staged.work(10)).stop();
    (await staged.work(3)).kill();
    await pass(400);
    expect(await levelsOf(staged)).toEqual(['silent-worker: warning']);
  });

  test('is forgotten with the metrics of its queue', async () => {
    const staged = await stage();
    (await staged.work(3)).kill();
    await pass(400);
    await staged.admin.clearMetrics(staged.site.name);
    expect(await levelsOf(staged)).toEqual([]);
  });
});

test.each([
  ['its only worker has shut down', async ({ work }) => (await work(3)).stop()],
  [
    'two workers have shut down at once',
    async ({ work }) => Promise.all([await work(3), await work(3)].map(({ stop }) => stop())),
  ],
  [
    'the successor of a crashed worker has shut down',
    async ({ work }) => {
      (await work(3)).kill();
      await (await work(60)).stop();
    },
  ],
  [
    'its worker has moved to another queue',
    async ({ work }) => {
      await (await work(3)).worker.change({ queues: ['other'], concurrency: 2 });
      await pass(2);
    },
  ],
])('a queue needs no attention if %s, not even with new jobs', async (_, happen) => {
  const staged = await stage();
  await happen(staged);
  expect(await levelsOf(staged)).toEqual([]);
  await pass(400);
  await staged.push('0', 20);
  await pass(10);
  expect(await levelsOf(staged)).toEqual([]);
});

test('a worker is not taken for a dead one between the two writes of its shutdown', async () => {
  const staged = await stage();
  const slow = (_, call) => new Promise((resolve) => setTimeout(resolve, 300)).then(call);
  const worker = staged.site.process({ intercept: slow }).worker({ queues: [staged.site.name] });
  const run = worker.run();
  await pass(5);
  worker.stop();
  const checks = [];
  for (let round = 0; round < 30; round += 1) {
    checks.push(staged.admin.findings());
    await pass(0.1);
  }
  await run;
  expect((await Promise.all(checks)).flat().filter(({ level }) => level !== 'ok')).toEqual([]);
});
