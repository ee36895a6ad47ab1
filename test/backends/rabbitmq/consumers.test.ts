import { describe, expect, it } from 'vitest';
import { deferred, eventually, waitFor } from '../../support/eventually.js';
import { RabbitMqLoad } from '../../support/rabbitmq/load.js';
import { openRabbitMq, openWire, plainChannel, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';
import { WorkerFixture } from '../../support/worker/worker-fixture.js';

const CUTS = 20;
const BETWEEN_CUTS = 20;

describe.runIf(isTested('rabbitmq'))('a worker', () => {
  const vhost = useVhost();

  it.each([
    ['consumes one queue', ['work']],
    ['sweeps two queues', ['first', 'second']],
  ])(
    `that %s recovers when its connection is cut ${CUTS} times under load`,
    // A load test with repeated cuts.
    { tags: ['release'], timeout: 180_000 },
    async (_what, queues) => {
      const wire = await openWire(vhost.url);
      const options = { queuePrefix: `test-cut-${queues.length}-` };
      const pusher = await openRabbitMq(wire.through(vhost.url), options);
      const load = new RabbitMqLoad(pusher, await openRabbitMq(wire.through(vhost.url), options), queues);
      load.push();
      for (let cut = 0; cut < CUTS; cut += 1) {
        await load.progress(BETWEEN_CUTS);
        wire.cut();
      }
      await load.progress(BETWEEN_CUTS);
      expect(await load.finish()).toMatchObject({ exitCode: 0 });
      console.log(`${CUTS} cuts: ${load.accepted.size} pushes accepted, ${load.rejected} rejected`);
      const channel = await plainChannel(vhost.url);
      for (const queue of queues) {
        const name = `${options.queuePrefix}${queue}`;
        await waitFor('nothing to be left', async () => (await channel.checkQueue(name)).messageCount === 0);
      }
    },
  );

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
