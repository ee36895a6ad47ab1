// @module-tag no-server
// @module-tag release
// The tests repeat their calls in many orders.
// A job shows as ended a few requests before its worker has finished with it, and an operator's script can act in that gap.
import { describe, expect, it } from 'vitest';
import { sleep } from '../../../lib/internal/time.js';
import { deferred } from '../../support/eventually.js';
import { passInSteps, useVirtualTime } from '../../support/time.js';
import { shop } from './support.js';

/** Shorter than a call waits for a worker. */
const MOMENT_MS = 200;

const REFUNDED = {
  reply: 'retried',
  ran: ['charge', 'undo charge'],
  state: 'cancelled',
  owed: [],
  failed: 0,
};

useVirtualTime();

/**
 * Ends a job whose refund fails. Once the job shows as failed or as owing, its worker makes `requests` more requests, and
 * then stalls until `resume()`. Returns null if the worker has no request left by then.
 */
async function stalledAtTheEnd(state: string, requests: number, options = {}) {
  const site = await shop();
  site.down.add('undo charge').add('ship');
  site.code = async (steps) => {
    await site.charge(steps);
    await (state === 'failed' ? site.step(steps, 'ship') : steps.waitFor('go'));
  };
  const job = await site.push(options);
  if (state === 'cancelled') await site.drain().then(() => job.cancel());
  const [stalled, resumed] = [deferred(), deferred()];
  let made = 0;
  const worker = site.process({
    async intercept(_, send) {
      const showsEnd = made > 0 || (await site.stateOf(job)) === 'failed' || (await site.owed()).length > 0;
      if (showsEnd) made += 1;
      if (made > requests) {
        stalled.resolve();
        await resumed.promise;
      }
      return send();
    },
  });
  const working = site.work(site.name, worker);
  await Promise.race([stalled.promise, working]);
  if (made <= requests) return null;
  site.down.clear();
  const resume = () => {
    resumed.resolve();
    return working;
  };
  const outcome = async (reply) => {
    await resume();
    await site.passEach(10, 2);
    const { failed } = await site.main.queue.counts(site.name);
    return { reply, ran: site.ran, state: await site.stateOf(job), owed: await site.owed(), failed };
  };
  return { site, job, resume, outcome };
}

/** Yields a new job for each of the last requests at which its worker can stall. */
async function* eachStall(state: string, options = {}) {
  for (let requests = 0; ; requests += 1) {
    const stall = await stalledAtTheEnd(state, requests, options);
    if (stall === null) return;
    yield { ...stall, requests };
  }
}

describe('a call for a job that has just ended', () => {
  it.for([
    ['steps', 'retryUndos', 'failed', REFUNDED],
    ['steps', 'retryUndos', 'cancelled', REFUNDED],
    ['failed', 'retry', 'cancelled', REFUNDED],
    ['steps', 'forget', 'failed', { reply: true, owed: [], failed: 1 }],
    ['steps', 'forget', 'cancelled', { reply: true, owed: [] }],
    ['failed', 'forget', 'failed', { reply: true, owed: [], failed: 0 }],
  ])('waits for its worker: %s.%s() of a %s job', async ([part, method, state, expected]) => {
    expect.hasAssertions();
    for await (const { site, job, resume, outcome, requests } of eachStall(state)) {
      const [reply] = await Promise.all([site.admin[part][method](job.id), sleep(MOMENT_MS).then(resume)]);
      expect(await outcome(reply), `stalled after ${requests} requests`).toMatchObject(expected);
    }
  });

  it.for(['failed', 'cancelled'])(
    'runs the undos of a %s job that it has accepted, whenever a slow worker goes on',
    { tags: ['release'] },
    async (state) => {
      expect.hasAssertions();
      for await (const { requests } of eachStall(state)) {
        for (let turn = 1, made = 1; turn <= made + 1; turn += 1) {
          const { site, job, resume, outcome } = await stalledAtTheEnd(state, requests);
          made = 0;
          // The requests before the first write only wait and decide.
          const operator = site.process({
            async intercept(name, send) {
              if (made > 0 || name === 'state.write') made += 1;
              if (made === turn) await resume();
              return send();
            },
          });
          const [reply] = await Promise.all([operator.admin.steps.retryUndos(job.id), passInSteps(1, 100)]);
          const expected = reply === 'missing' ? { ran: ['charge'], state, owed: ['charge'] } : REFUNDED;
          expect(await outcome(reply), `stalled after ${requests}, until ${turn}`).toMatchObject(expected);
        }
      }
    },
  );

  it.for(['paid', 'still owed'])(
    'leaves no failed job if the status has expired before a slow worker lists it, and the undo is %s',
    async (debt) => {
      expect.hasAssertions();
      for await (const { site, job, outcome } of eachStall('failed', { track: { retentionSeconds: 1 } })) {
        if (debt !== 'paid') site.down.add('undo charge');
        const [reply] = await Promise.all([site.admin.steps.retryUndos(job.id), passInSteps(1, 100)]);
        if (reply === 'missing') continue;
        await site.passEach(10, 2);
        expect(await outcome(reply)).toMatchObject({ failed: 0, owed: debt === 'paid' ? [] : ['charge'] });
      }
    },
  );

  it('forgets a failed job with its undos or not at all, if a slow worker lists it meanwhile', async () => {
    const { site, job, resume, outcome } = await stalledAtTheEnd('failed', 0);
    const operator = site.process({
      intercept: (name, send) => (name === 'forgetFailed' ? resume().then(send) : send()),
    });
    const reply = await operator.admin.failed.forget(job.id);
    expect(await outcome(reply)).toMatchObject({ reply: false, owed: ['charge'], failed: 1 });
  });
});

it('a signal that is stored just after its job has succeeded leaves no record', async () => {
  const site = await shop();
  const job = await site.push();
  const stored = [];
  const sender = site.process({
    async intercept(name, send, [writes]) {
      if (name !== 'state.write') return send();
      await site.drain();
      stored.push(...writes);
      return send();
    },
  });

  await sender.queue.job(job.id).signal('go');

  expect(await job.status()).toMatchObject({ state: 'succeeded' });
  expect((await site.main.connection.state('The test').store.lookUp(stored.slice(0, 1))).records).toEqual([
    null,
  ]);
});
