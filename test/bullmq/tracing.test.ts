// @module-tag no-server
import { once } from 'node:events';
import { expect, test } from 'vitest';
import { ended, useSite } from './support/program.js';
import { LEAP_DAY, traced, withBaggage } from './support/tracing-scenarios.js';

const { run } = useSite('memory');

test('large baggage costs a job neither its add nor its trace', () =>
  run(async (p) => {
    const { queue, work, paths } = traced(p);
    await withBaggage('x'.repeat(4_000), async () => {
      await queue.add('a', {}, { jobId: 'a' });
      await (await queue.upsertJobScheduler('a', LEAP_DAY)).promote();
    });
    await work(2);
    await (await queue.getJob('a')).retry('completed');
    await work(1);
    expect(paths().filter((path) => path === 'add {mail}.a > process {mail}')).toHaveLength(3);
  }));

test('traced calls keep their order without await', () =>
  run(async (p) => {
    const { queue } = traced(p);
    const results = await Promise.all([
      queue.add('a', 1, { jobId: 'a' }),
      p.queue.count(),
      queue.remove('a'),
      queue.addBulk([{ name: 'a', data: 2, opts: { jobId: 'a' } }]),
      p.queue.getJob('a'),
    ]);
    expect(results).toMatchObject([{}, 1, 1, [{}], { data: 2 }]);
  }));

test('an upsert in another trace keeps the remaining runs', () =>
  run(async (p) => {
    const { queue, work } = traced(p);
    const add = () => queue.add('a', {}, { repeat: { ...LEAP_DAY, limit: 2 } });
    await (await add()).promote();
    await work(1);
    expect((await add()).opts.repeat.count).toBe(2);
  }));

test('a job with an unreadable context runs, and its listeners are in its span', () =>
  run(async (p) => {
    const { sdk, telemetry, paths } = traced(p);
    await p.queue.add('a', {}, { telemetry: { metadata: 'no JSON' } });
    const worker = p.worker(async () => 1, { telemetry });
    await once(
      worker.on('completed', () => sdk.tracer.startSpan('listener').end()),
      'completed',
    );
    await worker.close();
    expect(paths()).toContain('process {mail} > listener');
  }));

test('a rejected add and a forced close leave no span open', () =>
  run(async (p) => {
    const { sdk, telemetry, queue } = traced(p);
    await expect(queue.add('a', {}, { jobId: '1' })).rejects.toThrow();
    expect(sdk.spans).toMatchObject([{ events: [{ name: 'exception' }] }]);
    await queue.add('a', {});
    const worker = p.worker(() => new Promise(() => undefined), { telemetry });
    await once(worker, 'active');
    await worker.close(true);
    expect(sdk.open).toEqual([]);
  }));

test.for(['startSpan', 'with', 'getMetadata', 'setAttributes', 'addEvent', 'recordException', 'end'])(
  "an error in the adapter's %s() is emitted, and affects no job",
  (method) =>
    run(async (p) => {
      const working = { startSpan: () => adapter, with: (_, work) => work(), getMetadata: () => '{}' };
      const adapter = new Proxy(
        {},
        { get: (_, name) => (name === method ? broken : (working[name] ?? Object)) },
      );
      const errors = new Set();
      const options = { ...p.options, telemetry: { tracer: adapter, contextManager: adapter } };
      const queue = p
        .closeLater(new p.lib.Queue('a', options))
        .on('error', ({ message }) => errors.add(message));
      const job = await queue.add('a', {}, { attempts: 2 });
      const processor = async ({ attemptsMade }) => attemptsMade || Promise.reject(new Error('No.'));
      const worker = new p.lib.Worker('a', processor, options).on('error', ({ message }) =>
        errors.add(message),
      );
      await ended(p.closeLater(worker), 2);
      await worker.close();
      expect([await job.getState(), ...errors]).toEqual(['completed', 'Broken.']);
    }),
);

function broken(): never {
  throw new Error('Broken.');
}
