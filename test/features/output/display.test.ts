// @module-tag no-server
import { expect, it } from 'vitest';
import { deferred, waitFor } from '../../support/eventually.js';
import { useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order } from '../steps/support.js';
import { Chat, openSite } from './support.js';

useVirtualTime();

const SECRET = 'sk-live-0123456789';
const HIDDEN = { text: expect.stringMatching(/^\[[^\d-]+\]$/) };
const KEEPS_ARGS = { track: { args: true } };

const writing = (pieces) => async (delivery) => {
  for (const piece of pieces) await delivery.write(piece);
};

async function shown(handler, job, options?) {
  const site = await openSite();
  const tracked = await site.run(handler, job, options);
  await tracked.result();
  return (await site.admin.explain(tracked.id)).job.output;
}

it('is empty for a job without output', async () => {
  expect(await shown(() => undefined, new Chat('a'))).toEqual([]);
});

it('joins adjacent strings, and leaves out earlier attempts', async () => {
  const handler = async (delivery) => {
    await writing(['Hello, ', `world ${delivery.attempts}`, { password: 'open' }, 7, '!'])(delivery);
    if (delivery.attempts === 1) throw new Error('Again.');
  };
  expect(await shown(handler, new Chat('a'), { maxAttempts: 2 })).toEqual([
    { step: null, attempt: 2, text: 'Hello, world 2\n{"password":"[redacted]"}\n7\n!' },
  ]);
});

it.each([
  [['Use sk-li', 've-01', '23456789 here.'], { text: 'Use [redacted] here.' }],
  [['It ends with sk-live-01'], { text: 'It ends with [redacted]' }],
  [[{ text: 'sk-live-01' }, { text: '23456789' }], HIDDEN],
  [['sk-live-01', { progress: 1 }, '23456789'], HIDDEN],
])('does not show the secret in %j', async (pieces, expected) => {
  expect(await shown(writing(pieces), new LabelledJob('a', SECRET), KEEPS_ARGS)).toMatchObject([expected]);
});

it('hides the output once the arguments are gone, and from a process without the class', async () => {
  const site = await openSite();
  const gate = deferred();
  const job = await site.run(
    (delivery) => delivery.write(`Use ${SECRET}`).then(() => gate.promise),
    new LabelledJob('a', SECRET),
  );
  await job.output().next();
  const outputIn = async ({ admin }) => (await admin.explain({ id: job.id, showArgs: true })).job.output;
  expect(await outputIn(site)).toMatchObject([{ text: 'Use [redacted]' }]);
  expect(await outputIn(site.process({ jobs: [] }))).toMatchObject([HIDDEN]);
  gate.resolve();
  await job.result();
  expect(await outputIn(site)).toMatchObject([HIDDEN]);
  expect(await outputIn(site.process({ jobs: [] }))).toMatchObject([HIDDEN]);
});

it('hides the output of a job that was retried with other arguments', async () => {
  const site = await openSite();
  const handler = (delivery, { secret }) =>
    secret === SECRET && delivery.write(secret).then(() => Promise.reject(new Error('Down.')));
  const job = await site.run(handler, new LabelledJob('a', SECRET), KEEPS_ARGS);
  await waitFor('the failure', async () => (await site.admin.failed.find(job.id)) ?? false);
  await site.admin.rerun(job.id, { args: { secret: 'another one' } });
  await job.result();
  expect((await site.admin.explain(job.id)).job.output).toMatchObject([HIDDEN]);
});

it('hides what a sensitive step and the steps after it have written', async () => {
  const handler = async (delivery) => {
    await delivery.steps.run('before', () => delivery.write('Hello'));
    await delivery.steps.run('login', () => delivery.write('t0ken').then(() => 't0ken'), { sensitive: true });
    await delivery.steps.run('after', () => delivery.write('t0ken'));
  };
  expect(await shown(handler, new Order('a'), KEEPS_ARGS)).toMatchObject([
    { step: 'before', text: 'Hello' },
    HIDDEN,
    HIDDEN,
  ]);
});

it('hides the output of a job that passes on output with a secret', async () => {
  const site = await openSite();
  const source = await site.run(writing([`Use ${SECRET}`]), new LabelledJob('a', SECRET));
  await source.result();
  site.handler = async (delivery) => {
    for await (const { data } of source.output()) await delivery.write(data);
  };
  const relay = await site.push();
  await relay.result();
  expect((await site.admin.explain(relay.id)).job.output).toMatchObject([HIDDEN]);
});

it('says that it shows only the start of a long output', async () => {
  const [{ text }] = await shown(writing(Array(10).fill('x'.repeat(200_000))), new Chat('a'));
  expect([text.length < 1e6, text.at(-1)]).toEqual([true, ']']);
});
