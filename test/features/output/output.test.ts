// @module-tag no-server
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { describe, expect, it, vi } from 'vitest';
import { ConnectionFailed, DeferJobException, OutcomeUnknown } from '../../../lib/contract/index.js';
import { sleep } from '../../../lib/internal/time.js';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { never } from '../../support/site.js';
import { msUntil, passInSteps, useVirtualTime } from '../../support/time.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';
import { Order } from '../steps/support.js';
import { Chat, codeOf, dataOf, openSite } from './support.js';

useVirtualTime();

const KIB = 1_024;
/** A process whose calls are intercepted sees only the statuses that have a record. */
const WITH_RECORDS = { track: { retentionSeconds: 600 } };
const isPageWrite = (name, [writes]) =>
  name === 'state.write' && writes.some(({ kind, put }) => kind === 'output' && put);
const brief = (pieces) =>
  pieces.map(({ step, attempt, data }) => [step, attempt, data].filter(Boolean).join(' '));

describe('write()', () => {
  it('stores exact copies in order, also of calls that nothing awaits', async () => {
    const { run } = await openSite();
    const values = [
      '',
      'a\0b',
      '😀'[0],
      '😀'[1],
      0,
      null,
      false,
      [1],
      { text: 'x', more: { ['__proto__']: 1 } },
    ];
    const job = await run((delivery) => {
      for (const value of structuredClone(values)) {
        void delivery.write(value);
        if (Array.isArray(value)) value.push(2);
      }
    });
    expect(await dataOf(job)).toEqual(values);
  });

  it('rejects what is not JSON data, and a piece that is too large, and stores nothing of them', async () => {
    const { run } = await openSite();
    const invalid = [
      undefined,
      1n,
      Number.NaN,
      new Date(),
      Buffer.alloc(1),
      [undefined],
      'é'.repeat(128 * KIB),
    ];
    const job = await run((delivery) => Promise.all(invalid.map((value) => codeOf(delivery.write(value)))));
    expect([await job.result(), await dataOf(job)]).toEqual([
      invalid.map(() => 'INVALID_QUEUE_ARGUMENT'),
      [],
    ]);
  });

  it('rejects in an untracked job, and after the end of a job', async () => {
    const site = await openSite();
    const [untracked, late] = [deferred(), deferred<any>()];
    await site.run((delivery) => untracked.resolve(codeOf(delivery.write('a'))), undefined, { track: false });
    expect(await untracked.promise).toBe('INVALID_QUEUE_ARGUMENT');
    await (await site.run((delivery) => late.resolve(delivery))).result();
    expect(await codeOf((await late.promise).write('a'))).toBe('INVALID_QUEUE_ARGUMENT');
    expect(await site.stored()).toEqual([]);
  });

  it('rejects beyond 16 MiB, counted over all attempts, and keeps what it has accepted', async () => {
    const { run } = await openSite({ encryption: { keys: [randomBytes(32).toString('base64')] } });
    const piece = 'x'.repeat(256 * KIB - 2);
    const handler = async (delivery) => {
      for (let count = 0; count < 32; count += 1) await delivery.write(piece);
      if (delivery.attempts === 1) throw new Error('Again.');
      return codeOf(delivery.write(1));
    };
    const job = await run(handler, undefined, { maxAttempts: 2 });
    expect(await job.result()).toBe('INVALID_QUEUE_ARGUMENT');
    expect((await dataOf(job)).map((data) => data === piece)).toEqual(Array(64).fill(true));
  });

  it.each([
    ['a job', new Chat('a'), (_, work) => work()],
    ['a step', new Order('a'), ({ steps }, work) => steps.run('a', work)],
  ])('does not let %s succeed that has ignored a rejected call', async (_, instance, within) => {
    const { run } = await openSite();
    const write = (delivery) =>
      ['a', 'x'.repeat(300 * KIB), 'c'].forEach((each) => void delivery.write(each));
    const job = await run((delivery) => within(delivery, () => write(delivery)), instance, {
      maxAttempts: 1,
    });
    await expect(job.result()).rejects.toThrow('write()');
  });

  it('cannot be combined with complete(), in either order', async () => {
    const site = await openSite();
    const errors: string[] = [];
    const attempt = (call) => call.catch(({ message }) => errors.push(message));
    const first = await site.run(async (delivery, { label }: any) => {
      if (label === 'a') await delivery.write('a');
      await attempt(delivery.complete({ transaction: {} }));
      if (label === 'b') await attempt(delivery.write('b'));
    });
    await first.result();
    expect(errors).toEqual([expect.stringContaining('write()')]);
    const second = await site.push(new Chat('b'), { maxAttempts: 1 });
    expect(await dataOf(second)).toEqual([]);
    expect(errors.at(-1)).toBe(errors[0]);
  });

  it('requeues a job whose channel to the broker was lost, without using an attempt', async () => {
    const site = await openSite();
    let channel = new AbortController();
    const intercept = async (name, call) => {
      const reply: any = await call();
      if (name !== 'reserve') return reply;
      const onChannel = (job) => ({ ...job, lost: channel.signal });
      return Array.isArray(reply) ? reply.map(onChannel) : { ...reply, jobs: reply.jobs.map(onChannel) };
    };
    const first = channel;
    site.handler = (delivery) => {
      if (!first.signal.aborted) channel = new AbortController();
      first.abort(new Error('Closed.'));
      return delivery.write('a');
    };
    site.process({ intercept }).start();
    const job = await site.push(undefined, { maxAttempts: 1, ...WITH_RECORDS });
    await job.result();
    expect(await dataOf(job)).toEqual(['a']);
  });

  it('does not run a job forever that outlasts a lease which is never renewed', async () => {
    const site = await openSite();
    let runs = 0;
    site.handler = async (delivery) => {
      runs += 1;
      await sleep(3_300);
      await codeOf(delivery.write('a'));
    };
    site.process().start({ renewLeases: false, concurrency: 1 });
    const job = await site.push(undefined, { maxAttempts: 1 });
    await passInSteps(60, 200);
    expect(await job.status()).toMatchObject({ state: 'failed' });
    expect(runs).toBeLessThan(10);
  });

  it('waits while the buffer is full', async () => {
    const site = await openSite();
    const gate = deferred();
    let written = 0;
    site.handler = async (delivery) => {
      for (; written < 100; written += 1) await delivery.write('x'.repeat(100 * KIB));
    };
    site
      .process({
        intercept: (name, call, args) => (isPageWrite(name, args) ? gate.promise.then(call) : call()),
      })
      .start();
    const job = await site.push();
    await sleep(200);
    expect(written).toBeLessThan(8);
    gate.resolve();
    expect(await dataOf(job)).toHaveLength(100);
  });

  it('stores a page once if the response was lost', async () => {
    const site = await openSite();
    let losses = 2;
    const intercept = async (name, call, args) => {
      const reply = await call();
      if (isPageWrite(name, args) && (losses -= 1) >= 0) throw new OutcomeUnknown('Lost.');
      return reply;
    };
    site.handler = async (delivery) => {
      for (const piece of 'abc') await delivery.write(piece).then(() => sleep(60));
    };
    site.process({ intercept }).start();
    expect(await dataOf(await site.push())).toEqual(['a', 'b', 'c']);
  });

  it('requeues a job whose output cannot be stored, without using an attempt', async () => {
    const site = await openSite();
    let isDown = true;
    const intercept = (name, call, args) =>
      isDown && isPageWrite(name, args) ? Promise.reject(new ConnectionFailed('Down.')) : call();
    site.handler = (delivery) => delivery.write('a');
    site.process({ intercept }).start();
    const job = await site.push();
    await passInSteps(33, 200);
    expect(await job.status()).toMatchObject({ state: 'waiting', attempts: 0 });
    isDown = false;
    await site.skip(5);
    expect(await dataOf(job)).toEqual(['a']);
  });

  it('does not let a job succeed that has lost pieces in a forced stop', async () => {
    const site = await openSite();
    site.handler = async (delivery) => {
      await delivery.write('a');
      if (site.reader.begun.length === 0) await once(delivery.signal, 'abort');
      void delivery.write('b');
    };
    const first = site.process();
    first.start();
    const job = await site.push();
    await job.output().next();
    await first.stop();
    site.reader.start();
    expect(brief(await Array.fromAsync(job.output()))).toEqual(['1 a', '2 a', '2 b']);
  });

  it('stores nothing for a delivery that has lost its lease, even if its request arrives late', async () => {
    const site = await openSite();
    const [frozen, thaw, codes] = [deferred(), deferred(), deferred()];
    let isFrozen = false;
    const intercept = (name, call, args) => {
      if (isPageWrite(name, args) && args[0][0].put.value.includes('late'))
        [isFrozen] = [true, frozen.resolve()];
      return isFrozen ? thaw.promise.then(call) : call();
    };
    site.handler = async (delivery) => {
      await delivery.write(`start ${delivery.attempts}`);
      if (delivery.attempts > 1) return;
      await sleep(100);
      await delivery.write('late');
      await once(delivery.signal, 'abort');
      codes.resolve(codeOf(delivery.write('later')));
    };
    const stale = site.process({ intercept });
    stale.start();
    const job = await site.push();
    await frozen.promise;
    site.reader.start();
    await job.result();
    thaw.resolve();
    expect(await codes.promise).toBe('LEASE_LOST');
    await stale.stop();
    expect(brief(await Array.fromAsync(job.output()))).toEqual(['1 start 1', '2 start 2']);
  });
});

describe('the attempt of a piece', () => {
  it("rises after a retry, a deferral and an operator's retry", async () => {
    const site = await openSite();
    const errors = [new Error('One.'), new DeferJobException(0), new Error('Two.')];
    const handler = (delivery) =>
      delivery.write('a').then(() => errors.length > 0 && Promise.reject(errors.shift()));
    const job = await site.run(handler, undefined, { maxAttempts: 2 });
    expect(brief(await Array.fromAsync(job.output()))).toEqual(['1 a', '2 a', '3 a']);
    await waitFor('the retry', () => site.admin.failed.retry(job.id));
    expect(brief(await Array.fromAsync(job.output()))).toEqual(['1 a', '2 a', '3 a', '4 a']);
  });

  it('counts for each step, which a replay does not repeat', async () => {
    const { run } = await openSite();
    const handler = async (delivery) => {
      const { steps } = delivery;
      await steps.run('outline', () => delivery.write('a'));
      await steps.sleep('pause', { seconds: 0.3 });
      const draft = ({ attempt }) =>
        delivery.write('b').then(() => attempt === 1 && Promise.reject(new Error('Down.')));
      await steps.run('draft', draft, { maxAttempts: 2 });
      return codeOf(delivery.write('outside'));
    };
    const job = await run(handler, new Order('a'));
    expect(brief(await Array.fromAsync(job.output()))).toEqual(['outline 1 a', 'draft 1 b', 'draft 2 b']);
    expect(await job.result()).toBe('INVALID_STEP');
  });

  it('rises after a crash that has kept the pieces of a step from being stored', async () => {
    const site = await openSite();
    let isDead = false;
    const intercept = (name, call, args) => {
      isDead ||= isPageWrite(name, args);
      return isDead ? never : call();
    };
    site.handler = (delivery) => delivery.steps.run('draft', () => delivery.write('a'));
    void site.process({ intercept }).worker().processNext(1);
    const job = await site.push(new Order('a'));
    await eventually('the crash', () => isDead);
    site.reader.start();
    expect(brief(await Array.fromAsync(job.output()))).toEqual(['draft 2 a']);
  });
});

describe('output()', () => {
  it('gets each piece promptly, also after a pause', async () => {
    const { run } = await openSite();
    const job = await run(async (delivery) => {
      for (const pauseMs of [0, 10, 10, 70, 200, 1_000])
        await sleep(pauseMs).then(() => delivery.write(Date.now()));
    });
    const delays = [];
    for await (const { data } of job.output()) delays.push(Date.now() - data);
    // Without notifications, a reader that has waited for long polls like any other wait.
    expect(Math.max(...delays.slice(1, -1))).toBeLessThan(75);
    expect(delays.at(-1)).toBeLessThan(300);
  });

  it('continues after any position', async () => {
    const { run } = await openSite();
    const job = await run(async (delivery) => {
      for (const piece of 'abcdefgh') await delivery.write(piece).then(() => sleep(15));
    });
    const all = await Array.fromAsync(job.output());
    for (const [index, { position }] of all.entries())
      expect(await Array.fromAsync(job.output({ after: position }))).toEqual(all.slice(index + 1));
    for (const after of [undefined, null, '']) expect(await dataOf(job, { after })).toHaveLength(8);
  });

  it('rejects an unknown job, another class, and a position of another job', async () => {
    const site = await openSite();
    const [job, other] = [await site.run((delivery) => delivery.write('a')), await site.push()];
    const [{ position }] = await Array.fromAsync(other.output());
    const { queue } = site.reader;
    for (const unknown of [queue.job('f'.repeat(32)), queue.job('../x'), queue.job(job.id, LabelledJob)])
      expect(await codeOf(dataOf(unknown))).toBe('UNKNOWN_JOB');
    for (const options of [{ after: position }, { after: '7' }, { after: 7 }, { from: position }])
      expect(await codeOf(dataOf(job, options))).toBe('INVALID_QUEUE_ARGUMENT');
  });

  it('ends when its signal aborts, and when the job is cancelled, and leaves no timer', async () => {
    const site = await openSite();
    const job = await site.push();
    expect(await msUntil(dataOf(job, { signal: AbortSignal.abort() }))).toBeLessThan(5);
    const stop = new AbortController();
    const reading = dataOf(job, { signal: stop.signal });
    await sleep(300).then(() => stop.abort());
    expect(await reading).toEqual([]);
    const ending = dataOf(job);
    await job.cancel();
    expect(await ending).toEqual([]);
    await sleep(300);
    expect(vi.getTimerCount()).toBe(0);
  });

  it('stops a cancelled handler that ignores its signal', async () => {
    const { run } = await openSite();
    const job = await run(async (delivery) => {
      for (;;) await delivery.write('a').then(() => sleep(20));
    });
    const live = [];
    for await (const piece of job.output()) if (live.push(piece) === 3) await job.cancel();
    expect(live).toEqual(await Array.fromAsync(job.output()));
  });

  it('waits through an outage of the state store', async () => {
    const site = await openSite(WITH_RECORDS);
    let downUntil = 0;
    const intercept = (_, call) =>
      Date.now() < downUntil ? Promise.reject(new ConnectionFailed('Down.')) : call();
    const { id } = await site.run(async (delivery) => {
      for (const piece of 'abc') await delivery.write(piece).then(() => sleep(100));
    });
    const pieces = [];
    for await (const { data } of site.process({ intercept }).queue.job(id).output()) {
      pieces.push(data);
      downUntil = Date.now() + 700;
    }
    expect(pieces).toEqual(['a', 'b', 'c']);
  });

  it('shares its requests with all other readers, as the writers do', async () => {
    const site = await openSite(WITH_RECORDS);
    const counts = { worker: 0, reader: 0 };
    const counting = (name) => site.process({ intercept: (_, call) => ((counts[name] += 1), call()) });
    site.handler = async (delivery) => {
      for (let count = 0; count < 50; count += 1) await delivery.write(count).then(() => sleep(20));
    };
    const ids = await site.reader.queue.pushMany(Array.from({ length: 30 }, () => new Chat('a')));
    const { queue } = counting('reader');
    counting('worker').start({ concurrency: 30 });
    const outputs = await Promise.all(ids.map((id) => dataOf(queue.job(id))));
    expect(outputs.flat()).toHaveLength(1_500);
    expect(Math.max(counts.worker, counts.reader)).toBeLessThan(200);
  });
});

describe('stored output', () => {
  const twoPages = (delivery) =>
    delivery
      .write('a')
      .then(() => sleep(60))
      .then(() => delivery.write('b'));

  it('stays as long as the status, and is then deleted', async () => {
    const site = await openSite();
    const job = await site.run(twoPages, undefined, { track: { retentionSeconds: 40 * 86_400 } });
    await job.result();
    await site.skip(39 * 86_400);
    expect(await dataOf(job)).toEqual(['a', 'b']);
    await site.skip(2 * 86_400);
    await site.skip(600);
    expect([await codeOf(dataOf(job)), await site.stored()]).toEqual(['UNKNOWN_JOB', []]);
  });

  it('is also deleted if a late request has created a page after the first deletion', async () => {
    const site = await openSite();
    const job = await site.run(twoPages, undefined, { track: { retentionSeconds: 60 } });
    await job.result();
    const [{ kind, name, value }] = (await site.stored()).filter((record) => record.kind === 'output');
    await site.skip(61);
    const put = { version: 'late', value, listed: { group: job.id, position: 0 } };
    expect(await site.servers.state.stateStore().write([{ kind, name, ifVersion: null, put }])).toMatchObject(
      [{ status: 'applied' }],
    );
    await site.skip(600);
    expect(await site.stored()).toEqual([]);
  });

  it('goes with history.clear(), and a reader is told that it is incomplete', async () => {
    const site = await openSite();
    const job = await site.run(async (delivery) => {
      for (const piece of 'abcd') await delivery.write(piece).then(() => sleep(60));
    });
    await job.result();
    const reading = job.output();
    await reading.next();
    await site.admin.history.clear({ queue: 'default' });
    expect(await codeOf(Array.fromAsync(reading))).toBe('UNKNOWN_JOB');
    expect((await site.stored()).filter(({ kind }) => kind === 'output')).toEqual([]);
  });

  it('goes with a failed job that is deleted', async () => {
    const site = await openSite();
    const job = await site.run((delivery) =>
      twoPages(delivery).then(() => Promise.reject(new Error('Down.'))),
    );
    await waitFor('the deletion', () => site.admin.failed.forget(job.id));
    expect([await dataOf(job), (await site.stored()).filter(({ kind }) => kind === 'output')]).toEqual([
      [],
      [],
    ]);
  });

  it('is erased even if the history has dropped its status', async () => {
    const site = await openSite();
    const job = await site.run(twoPages, undefined, {
      metadata: { tenant: 'a' },
      track: { retentionSeconds: 0.1 },
    });
    await waitFor('the expiry', async () => (await job.status()) === null);
    expect(await site.admin.erase({ metadata: { tenant: 'a' } })).toMatchObject({ remaining: [] });
    expect((await site.stored()).filter(({ kind }) => kind === 'output')).toEqual([]);
  });

  it('is encrypted with a key', async () => {
    const site = await openSite({ encryption: { keys: [randomBytes(32).toString('base64')] } });
    const job = await site.run((delivery) => delivery.write('private words'));
    expect(await dataOf(job)).toEqual(['private words']);
    expect(JSON.stringify(await site.stored())).not.toContain('private');
    const keyless = site.process({ encryption: undefined });
    expect(await codeOf(dataOf(keyless.queue.job(job.id)))).toBe('MISSING_ENCRYPTION_KEY');
    expect((await keyless.admin.explain(job.id)).job.output).toMatchObject([
      { text: expect.not.stringContaining('private') },
    ]);
  });

  it('starts no worker when its check is due', async () => {
    const site = await openSite();
    site.handler = twoPages;
    await site.push();
    await site.reader.worker().processNext(1);
    vi.setSystemTime(Date.now() + 3_600_000);
    expect(await site.admin.demand()).toMatchObject({ total: 0 });
  });
});
