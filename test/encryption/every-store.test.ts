// Plants a different marker in each place that can hold a secret, and searches all that any store is ever sent.
import { describe, expect, test } from 'vitest';
import { defineJob, Job, type JobDelivery, Sensitive } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { KEY, reveals } from './support.js';
import { SITES, watchedStores } from './watched-stores.js';

const ARGUMENTS = [
  'waiting',
  'many',
  'field',
  'delayed',
  'failed',
  'first link',
  'later link',
  'debounced',
  'replaced',
  'replacement',
  'scheduled',
  'member',
  'callback',
  'node',
  'parked',
  'child',
  'failed child',
];
const OTHERS = ['generated', 'step value', 'sensitive step', 'step error', 'cursor', 'signal', 'failure'];
const PLACES = [...ARGUMENTS, ...OTHERS];

const markerOf = (place: string) => `marker-of-${place.replace(' ', '-')}-here`;

class Send {
  constructor(
    readonly place: string,
    readonly token: string,
  ) {}
}
Sensitive()(Send, undefined, 1);
Job({ name: 'send' })(Send);
const send = (place: string) => new Send(place, markerOf(place));

const SendField = defineJob('send-field', { sensitive: ['token'] });
const Order = defineJob('order', { steps: true, sensitive: ['token'] });
const Collect = defineJob('collect');

/** Runs every feature. Returns what the application's code got, by place. */
async function runFeatures({ queue, admin, schedules, workers, handle }, canListFailures: boolean) {
  const got = new Map<string, unknown>();
  const receive = ({ place, token }, delivery: JobDelivery) => {
    got.set(place, token);
    delivery.log(`Sending ${token}`);
    void delivery.progress({ token });
    if (place.startsWith('failed')) throw Object.assign(new Error(`${token} was rejected.`), { token });
    return { token, at: new Date(0) };
  };
  handle(Send, receive);
  handle(SendField, ({ data }, delivery) => receive(data, delivery));
  handle(Collect, async (_, delivery) => void got.set('node', (await delivery.results()).node.token));
  handle(
    Order,
    async ({ data }, { steps }) => {
      got.set('parked', data.token);
      const value = await steps.run('value', () => markerOf('step value'), {
        undo: (each) => got.set('undo', each),
      });
      const sensitive = await steps.run('sensitive', () => markerOf('sensitive step'), { sensitive: true });
      const generated = await steps.run('generated', () => markerOf('generated'), { sensitive: true });
      const rejection = Object.assign(new Error('Declined.'), { detail: markerOf('step error') });
      const { cause } = await steps.run('error', () => Promise.reject(rejection)).catch((error) => error);
      const page = async ({ cursor, checkpoint }) => {
        if (cursor !== undefined) return void got.set('cursor', cursor);
        await checkpoint(markerOf('cursor'));
        throw new Error('Once more.');
      };
      await steps.run('pages', page, { maxAttempts: 2 });
      const child = await steps.job('child', send('child'));
      const failedChild = await steps.job('failed child', send('failed child')).catch((error) => error);
      const signal = await steps.waitFor('go');
      const replayed = {
        'step value': value,
        'sensitive step': sensitive,
        'step error': cause.detail,
        child: child.token,
        'failed child': failedChild.cause.token,
        signal: signal.data,
      };
      for (const [place, each] of Object.entries(replayed)) got.set(place, each);
      if (data.fails) throw Object.assign(new Error('Out of stock.'), { detail: markerOf('failure') });
      return generated;
    },
    { onFailed: (_, error) => void got.set('failure', error.detail) },
  );

  const waiting = await queue.push(send('waiting'), { metadata: { note: 'plain' } });
  const [many] = await queue.pushMany([
    send('many'),
    new SendField({ place: 'field', token: markerOf('field') }),
  ]);
  // This delay is too long for SQS, so the job waits in the outbox.
  const delayed = await queue.push(send('delayed'), { delaySeconds: 86_400 });
  const failed = await queue.push(send('failed'));
  await queue.chain([send('first link'), send('later link')]);
  await queue.push(send('debounced'), { debounce: { key: 'a', seconds: 0.05 } });
  await queue.push(send('replaced'), { uniqueKey: 'a', delaySeconds: 600 });
  await queue.push(send('replacement'), { uniqueKey: 'a', onDuplicate: 'replace' });
  await schedules.upsert('nightly', { job: send('scheduled'), cron: '0 0 1 1 *' });
  await schedules.runNow('nightly');
  await queue.batch([send('member')], { onSuccess: send('callback') });
  const flow = await queue.flow({ node: send('node'), collect: { job: new Collect(), after: ['node'] } });
  const orders = await queue.pushMany(
    [false, true].map((fails) => new Order({ token: markerOf('parked'), fails })),
  );
  await workers.start({ concurrency: 10 });
  for (const id of orders) {
    await waitFor(
      'the wait',
      async () => (await queue.job(id).steps())?.waitingFor.some(({ name }) => name === 'go') ?? false,
    );
    await queue.job(id).signal('go', markerOf('signal'));
  }

  got.set('generated', await queue.job(orders[0]).result());
  await expect(queue.job(orders[1]).result()).rejects.toMatchObject({ code: 'JOB_FAILED' });
  await expect(queue.job(failed).result()).rejects.toMatchObject({ code: 'JOB_FAILED' });
  expect(await queue.job(waiting).result()).toEqual({ token: markerOf('waiting'), at: new Date(0) });
  await queue.job(many).result();
  expect((await queue.job(many).details()).args).toEqual({ ...send('many') });
  await flow.wait();
  expect((await flow.results()).node.token).toBe(markerOf('node'));
  if (canListFailures) {
    const listed = await waitFor('the failed job', async () =>
      (await admin.failed.list({ queue: 'default' })).jobs.find(({ id }) => id === failed),
    );
    expect(listed.job.args).toEqual({ ...send('failed') });
  }
  await queue.job(delayed).cancel();
  const expected = PLACES.filter((place) => !['delayed', 'replaced'].includes(place));
  await waitFor('every handler', () => expected.every((place) => got.has(place)));
  expect(Object.fromEntries(got)).toEqual({
    ...Object.fromEntries(expected.map((place) => [place, markerOf(place)])),
    undo: markerOf('step value'),
  });
}

describe.each(SITES)('on %s with the state in %s', (jobs, state) => {
  async function revealedWith(...keys: string[]): Promise<string[]> {
    const { written, open } = await watchedStores(jobs, state, keys);
    const app = await open();
    await runFeatures(app, jobs !== 'sqs');
    await app.close();
    const text = written.join('');
    return PLACES.filter((place) => reveals(text, markerOf(place)));
  }

  // This tests the test below.
  const tags = ['memory', 'sqlite'].includes(jobs) ? [] : ['release'];

  test('without a key, the search finds every marker', { tags }, async () => {
    expect(await revealedWith()).toEqual(PLACES);
  });

  test('with a key, no marker reaches a store, and the application gets exact values', async () => {
    expect(await revealedWith(KEY)).toEqual([]);
  });
});
