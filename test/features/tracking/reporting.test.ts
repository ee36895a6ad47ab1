// @module-tag no-server
import { describe, expect, it } from 'vitest';
import type { JobDelivery } from '../../../lib/jobs/index.js';
import { open } from '../../support/batch-fixture.js';
import { eventually } from '../../support/eventually.js';
import { LabelledJob } from '../../support/worker/worker-fixture.js';

const SECRET = 's3cret';
const job = (label = 'a') => new LabelledJob(label, SECRET);
const CUT = 'Done 🎉'.slice(0, 6);

const circular: Record<string, unknown> = {};
circular['self'] = circular;
const shared = Array.from({ length: 30 }).reduce((part) => [part, part], 0);
const revoked = Proxy.revocable({}, {});
revoked.revoke();
const throwing = {
  get hidden(): never {
    throw new Error('hidden');
  },
};

async function run(handler: (delivery: JobDelivery) => unknown, options: Parameters<typeof open>[0] = {}) {
  const opened = await open(options);
  opened.fixture.handler = handler;
  const id = await opened.queue.push(job(), { track: true });
  await opened.runAll();
  return { ...opened, tracked: opened.queue.job(id) };
}

describe('progress()', () => {
  it.for<[string, unknown]>([
    ['NaN', NaN],
    ['Infinity', { hidden: Infinity }],
    ['undefined', undefined],
    ['a bigint', { hidden: 10n }],
    ['an invalid date', new Date(NaN)],
    ['a cycle', circular],
    ['a large value', shared],
    ['a getter that throws', throwing],
    ['a revoked proxy', revoked.proxy],
  ])('warns once and keeps the earlier value after %s', async ([, value]) => {
    const { fixture, tracked } = await run(async (delivery) => {
      await delivery.progress(10);
      await delivery.progress(value);
      void delivery.progress(value);
    });
    expect(await tracked.status()).toMatchObject({ state: 'succeeded', progress: 10, error: null });
    expect(fixture.logged('job.progress-dropped')).toHaveLength(1);
    expect(JSON.stringify(fixture.logged('job.progress-dropped'))).not.toContain('hidden');
  });

  it('stores a date as its ISO string, and half an emoji as well-formed text', async () => {
    const { tracked } = await run((delivery) => delivery.progress({ at: new Date(0), [CUT]: CUT }));
    const repaired = CUT.toWellFormed();
    expect((await tracked.status())?.progress).toEqual({
      at: new Date(0).toISOString(),
      [repaired]: repaired,
    });
  });
});

describe('a method of the delivery that fails', () => {
  const calls = (delivery: JobDelivery) => [
    delivery.extend({ seconds: NaN }),
    delivery.pauseGroup({ seconds: 1 }),
    delivery.pauseQueue({ seconds: 1 }),
  ];

  it('is logged if nothing awaits it', async () => {
    const { fixture, tracked } = await run((delivery) => void calls(delivery));
    await eventually('the warnings', () => fixture.logged('job.call-failed').length === 3);
    expect(await tracked.status()).toMatchObject({ state: 'succeeded' });
  });

  it('rejects, and is not logged, if the handler awaits it', async () => {
    const { fixture, tracked } = await run(async (delivery) =>
      (await Promise.allSettled(calls(delivery))).map(({ status }) => status),
    );
    await new Promise(setImmediate);
    expect(await tracked.result()).toEqual(['rejected', 'rejected', 'rejected']);
    expect(fixture.logged('job.call-failed')).toEqual([]);
  });
});

describe('a result', () => {
  const exact = {
    at: new Date(0),
    count: 2n ** 70n,
    files: [Buffer.from('bytes'), Buffer.from(`a ${SECRET}`)],
    [SECRET]: `/users/${SECRET}`,
    data: { $date: 'not a date' },
  };

  it('is exact for result(), and redacted JSON in the status and the history', async () => {
    const { tracked, admin } = await run(() => exact);
    expect(await tracked.result()).toEqual(exact);
    const status = await tracked.status();
    expect(status?.result).toEqual({
      at: exact.at.toISOString(),
      count: String(exact.count),
      files: [btoa('bytes'), '[redacted]'],
      '[redacted]': '/users/[redacted]',
      data: exact.data,
    });
    expect((await admin.history.list({ queue: 'default' })).jobs).toEqual([status]);
    expect(JSON.stringify(status)).not.toContain(SECRET);
  });

  it('is stored once if it is JSON data without secrets', async () => {
    const writes: unknown[] = [];
    const { tracked } = await run(() => ({ $date: 'marker', title: CUT }), {
      intercept: (name, call, args) => (name === 'state.write' && writes.push(args), call()),
    });
    expect(await tracked.result()).toEqual({ $date: 'marker', title: CUT.toWellFormed() });
    expect(JSON.stringify(writes).match(/marker/g)).toHaveLength(1);
  });

  it.for<[string, unknown]>([
    ['a cycle', circular],
    ['shared parts', [new Date(), shared]],
    ['a getter that throws', throwing],
  ])('with %s fails only the dependent that reads it', async ([, value]) => {
    const { queue, fixture, runAll } = await open();
    const returned: Record<string, unknown> = { good: exact, bad: value };
    fixture.handler = async (delivery, { label }) =>
      label in returned ? returned[label] : (await delivery.results())[label.replace('reads ', '')];
    const after = ['good', 'bad'];
    const flow = await queue.flow<string>({
      good: job('good'),
      bad: job('bad'),
      first: { job: job('reads good'), after },
      second: { job: job('reads bad'), after },
    });
    await runAll();
    expect((await flow.failed()).members).toMatchObject([
      { node: 'second', error: { name: 'UnserializableResultException' } },
    ]);
    const results = await flow.results();
    expect([results['good'], results['first']]).toEqual([exact, exact]);
    expect(() => results['bad']).toThrow(expect.objectContaining({ code: 'UNSERIALIZABLE_RESULT' }));
  });

  it('reaches a flow exactly from the status, if its job is redelivered after it succeeded', async () => {
    let isDown = false;
    const { queue, fixture, runAll, skip } = await open({
      intercept: (name, call, args) =>
        isDown &&
        name === 'state.write' &&
        JSON.stringify(
          (args[0] as { kind: string }[]).filter(({ kind }) => !kind.startsWith('job')),
        ).includes('\\"index\\"')
          ? Promise.reject(new Error('Down.'))
          : call(),
    });
    fixture.handler = () => ((isDown = true), exact);
    const flow = await queue.flow({ a: job() }, { track: true });
    await runAll();
    expect(await flow.results()).toEqual({});
    isDown = false;
    await skip(10_000);
    expect(await runAll()).toEqual(['a']);
    await flow.wait();
    expect(await flow.results()).toEqual({ a: exact });
  });
});
