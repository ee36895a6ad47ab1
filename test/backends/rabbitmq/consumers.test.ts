import { describe, expect, it } from 'vitest';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { openRabbitMq, openWire, plainChannel, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

describe.runIf(isTested('rabbitmq'))('a worker', () => {
  const vhost = useVhost();

  it.each([
    ['consumes one queue', ['work']],
    ['sweeps two queues', ['work', 'other']],
  ])('that %s runs what is pushed after its queue was deleted, delayed jobs too', async (_what, queues) => {
    const options = { queuePrefix: `test-deleted-${queues.length}-` };
    const fixture = new WorkerFixture(await openRabbitMq(vhost.url, options));
    const pusher = new WorkerFixture(await openRabbitMq(vhost.url, options));
    const channel = await plainChannel(vhost.url);
    const worker = fixture.worker({ queues });
    const run = worker.run();
    for (const round of [1, 2]) {
      await pusher.push(`now ${round}`, { queue: 'work' });
      await pusher.push(`later ${round}`, { queue: 'work', delaySeconds: 1 });
      await eventually(`both jobs of round ${round}`, () => fixture.begun.length === 2 * round);
      await channel.deleteQueue(`${options.queuePrefix}work`);
    }
    await pusher.push('last', { queue: 'work' });
    await eventually('the last job', () => fixture.begun.includes('last'));
    worker.stop();
    expect(await run).toMatchObject({ exitCode: 0 });
    expect(fixture.begun.toSorted()).toEqual(
      ['now', 'later']
        .flatMap((when) => [1, 2].map((round) => `${when} ${round}`))
        .concat('last')
        .toSorted(),
    );
  });

  it('that was stopped does not consume again after its queue or connection is restored', async () => {
    const wire = await openWire(vhost.url);
    const options = { queuePrefix: 'test-stopped-' };
    const fixture = new WorkerFixture(await openRabbitMq(wire.through(vhost.url), options));
    const channel = await plainChannel(vhost.url);
    const consumers = async (): Promise<number> =>
      (await channel.checkQueue(`${options.queuePrefix}default`)).consumerCount;
    await fixture.push('before');
    const worker = fixture.worker();
    const run = worker.run();
    await eventually('the job', () => fixture.begun.length === 1);
    expect(await consumers()).toBe(1);
    worker.stop();
    expect(await run).toMatchObject({ exitCode: 0 });
    expect(await consumers()).toBe(0);
    wire.cut();
    await channel.deleteQueue(`${options.queuePrefix}default`);
    // This reopens the worker's connection and declares the queue again.
    await waitFor('a push', () => fixture.push('after').then(Boolean, () => false));
    const { messageCount, consumerCount } = await channel.checkQueue(`${options.queuePrefix}default`);
    expect({ messageCount, consumerCount, begun: fixture.begun }).toEqual({
      messageCount: 1,
      consumerCount: 0,
      begun: ['before'],
    });
  });

  it('aborts its running job, and names the consumer timeout, when the broker cancels its consumer', async () => {
    const fixture = new WorkerFixture(await openRabbitMq(vhost.url, { queuePrefix: 'test-cancelled-' }));
    const running = deferred<AbortSignal>();
    const finished = deferred();
    fixture.handler = ({ signal }) => {
      running.resolve(signal);
      return finished.promise;
    };
    await fixture.push('long');
    const worker = fixture.worker();
    const run = worker.run();
    const signal = await running.promise;
    await (await plainChannel(vhost.url)).deleteQueue('test-cancelled-default');
    await eventually('the cancellation', () => fixture.logged('worker.connection-lost').length > 0);
    const reason: unknown = signal.reason;
    finished.resolve();
    worker.stop();
    expect(await run).toMatchObject({ exitCode: 0 });
    expect(reason).toMatchObject({ message: expect.stringContaining('consumer_timeout') });
  });
});
