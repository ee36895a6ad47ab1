// @module-tag release
// @module-tag versions
// The tests wait for real timeouts.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { tierQueueName } from '../../../lib/backends/rabbitmq/topology.js';
import type { ReservedItem } from '../../../lib/contract/index.js';
import type { AmqpMethod } from '../../support/rabbitmq/amqp-frames.js';
import { deferred } from '../../support/eventually.js';
import { idOf, newJob } from '../../support/backends/jobs.js';
import { openRabbitMq, openWire, useVhost } from '../../support/rabbitmq/queue.js';
import { rabbitmqctl } from '../../support/rabbitmq/servers.js';
import { isTested } from '../../support/servers.js';

type Backend = Awaited<ReturnType<typeof openRabbitMq>>;

const options = {
  queueType: 'quorum',
  queuePrefix: 'test-',
  delays: 'ladder',
  confirmTimeoutMs: 50_000,
  // The proxy holds heartbeats back too.
  heartbeatSeconds: 600,
} as const;

/** The try after this many refusals comes more than a second after the first, as on a broker with a busy disk. */
const MANY = 5;

async function consumeOne(backend: Backend, queue: string): Promise<ReservedItem> {
  const first = deferred<ReservedItem>();
  const consumption = await backend.consume(queue, {
    prefetch: 1,
    onItem: first.resolve,
    onLost: first.reject,
  });
  return first.promise.finally(() => consumption.stop());
}

// Each test covers several operations at once, because every rabbitmqctl call starts an Erlang VM.
describe.runIf(isTested('rabbitmq'))('a quorum queue whose process does not run yet', () => {
  const vhost = useVhost();

  /** Leaves the queues known to the broker, but without a running process. Returns a function that starts them. */
  async function stopProcessesOf(...queues: readonly string[]): Promise<() => Promise<void>> {
    const names = queues.map((queue) => `<<"${options.queuePrefix}${queue}">>`).join(', ');
    const lookup = `{ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"${vhost.name}">>, queue, Name))`;
    const forEach = async (action: string): Promise<void> => {
      const call = `ok = ra:${action}(quorum_queues, amqqueue:get_pid(Q))`;
      await rabbitmqctl('eval', `[begin ${lookup}, ${call} end || Name <- [${names}]].`);
    };
    await forEach('stop_server');
    return () => forEach('restart_server');
  }

  /**
   * Runs `request` on a new backend until the broker has sent `refusal` that many times, and holds the last one back.
   * Returns a function that delivers it and returns the result of the request.
   */
  async function refused<T>(
    times: number,
    refusal: AmqpMethod,
    request: (backend: Backend) => Promise<T>,
  ): Promise<() => Promise<T>> {
    const wire = await openWire(vhost.url);
    const backend = await openRabbitMq(wire.through(vhost.url), options);
    // After a failure, closing the backend must not wait for a frame that is held.
    onTestFinished(() => {
      void wire.script();
      wire.release();
    });
    const step = { from: 'server', method: refusal, fate: 'pass' } as const;
    const held = wire.script(...Array.from({ length: times - 1 }, () => step), { ...step, fate: 'hold' });
    const result = request(backend);
    await expect(Promise.race([held.then(() => 'still trying'), result])).resolves.toBe('still trying');
    return () => {
      wire.release();
      return result;
    };
  }

  it('is retried until it runs, by a reserve, a consumer, a clear and a push', async () => {
    const other = await openRabbitMq(vhost.url, options);
    const [reserved, consumed] = [newJob({ queue: 'reserved' }), newJob({ queue: 'consumed' })];
    const plain = { queue: 'pushed' };
    const delayed = { queue: 'delayed', delaySeconds: 64 };
    // The pushes below use new connections: only the first publish of a connection checks that the queue runs.
    await other.store([reserved, consumed, newJob(plain), newJob(delayed)]);
    await other.store([newJob({ queue: 'cleared' }), newJob({ queue: 'cleared', delaySeconds: 64 })]);
    const tier = tierQueueName('delayed', 64);
    const start = await stopProcessesOf('reserved', 'consumed', 'cleared', 'pushed', tier);

    const [reserve, consume, clear, push, pushDelayed] = await Promise.all([
      refused(MANY, 'connection.close', (backend) => backend.reserve(['reserved'], 1)),
      refused(MANY, 'connection.close', (backend) => consumeOne(backend, 'consumed')),
      refused(MANY, 'connection.close', (backend) => backend.clear('cleared')),
      refused(MANY, 'basic.nack', (backend) => backend.store([newJob(plain)])),
      refused(MANY, 'basic.nack', (backend) => backend.store([newJob(delayed)])),
    ]);
    await start();

    const results = await Promise.all([reserve(), consume(), clear(), push(), pushDelayed()]);
    const [items, item, cleared, ...pushes] = results;
    expect(items.map(idOf)).toEqual([reserved.id]);
    expect(idOf(item)).toBe(consumed.id);
    // The first try removed the delayed job, and the last try removed the ready job.
    expect(cleared).toBe(2);
    expect(pushes).toEqual([[{ status: 'applied' }], [{ status: 'applied' }]]);
    // The job of the other backend, and one copy of the retried push.
    expect([await other.clear('pushed'), await other.clear('delayed')]).toEqual([2, 2]);
  });

  it("fails a push as not stored, and a reserve with the broker's reason, after confirmTimeoutMs", async () => {
    const other = await openRabbitMq(vhost.url, options);
    const job = newJob({ queue: 'stopped' });
    await other.store([job]);
    const start = await stopProcessesOf('stopped');
    const [push, reserve] = await Promise.all([
      refused(2, 'basic.nack', (backend) => backend.store([newJob({ queue: 'stopped' })])),
      refused(2, 'connection.close', async (backend) => {
        await expect(backend.reserve(['stopped'], 1)).rejects.toThrow('noproc');
        return backend;
      }),
    ]);

    const later = performance.now() + options.confirmTimeoutMs;
    const clock = vi.spyOn(performance, 'now').mockReturnValue(later);
    onTestFinished(() => clock.mockRestore());
    expect(await push()).toMatchObject([{ status: 'refused', error: { code: 'PUBLISH_NOT_CONFIRMED' } }]);
    const backend = await reserve();

    await start();
    expect((await backend.reserve(['stopped'], 2)).map(idOf)).toEqual([job.id]);
  });
});
