import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Broker } from '../../lib/backends/rabbitmq/broker.js';
import { PublishChannel } from '../../lib/backends/rabbitmq/publish-channel.js';
import { tierQueueName } from '../../lib/backends/rabbitmq/topology/names.js';
import type { ReservedItem } from '../../lib/contract/index.js';
import { waitFor } from '../support/eventually.js';
import { idOf, newJob } from '../support/new-job.js';
import { openRabbitMq } from '../support/rabbitmq-queue.js';
import { newVhost, rabbitmqctl, type TestVhost } from '../support/rabbitmq-servers.js';
import { isTested } from '../support/servers.js';

const options = {
  queueType: 'quorum',
  queuePrefix: 'test-',
  delays: 'ladder',
  confirmTimeoutMs: 50_000,
} as const;

/** The try that finds the process running: more than a second behind the first, as on a broker with a busy disk. */
const LATE_TRY = 6;

/** Moves the monotonic clock past `confirmTimeoutMs`, until the test ends. */
function passTimeout(): void {
  const later = performance.now() + options.confirmTimeoutMs;
  const spy = vi.spyOn(performance, 'now').mockReturnValue(later);
  onTestFinished(() => spy.mockRestore());
}

/** Calls `act` after the broker has refused that many publishes. */
function afterRefusals(count: number, act: () => unknown): { readonly refused: number } {
  const { publish } = PublishChannel.prototype;
  const publishes = { refused: 0 };
  const spy = vi.spyOn(PublishChannel.prototype, 'publish').mockImplementation(async function (
    this: PublishChannel,
    message,
  ) {
    const published = await publish.call(this, message);
    if (published.status === 'unknown' && (publishes.refused += 1) === count) await act();
    return published;
  });
  onTestFinished(() => spy.mockRestore());
  return publishes;
}

describe.runIf(isTested('rabbitmq'))('a quorum queue whose process does not run yet', () => {
  let vhost: TestVhost;
  beforeAll(async () => {
    vhost = await newVhost();
  });
  afterAll(() => vhost.remove());

  /** As it is between the moment when the queue is known to the broker and that when its process runs. */
  async function stopProcessOf(queue: string): Promise<() => Promise<void>> {
    const member = `begin {ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"${vhost.name}">>, queue, <<"test-${queue}">>)), amqqueue:get_pid(Q) end`;
    const tell = (request: string): Promise<string> =>
      rabbitmqctl('eval', `ra:${request}(quorum_queues, ${member}).`);
    expect(await tell('stop_server')).toContain('ok');
    return async () => void expect(await tell('restart_server')).toContain('ok');
  }

  /** Calls `act` when the connection of that try is asked for, which is behind the end of those before. */
  function atTry(number: number, act: () => unknown): { readonly asked: number } {
    const { session } = Broker.prototype;
    const sessions = { asked: 0 };
    const spy = vi.spyOn(Broker.prototype, 'session').mockImplementation(async function (this: Broker) {
      sessions.asked += 1;
      if (sessions.asked === number) await act();
      return session.call(this);
    });
    onTestFinished(() => spy.mockRestore());
    return sessions;
  }

  it('is asked again by a reserve, whose connection the broker ended over it', async () => {
    const backend = await openRabbitMq(vhost.url, options);
    const job = newJob({ queue: 'reserved' });
    await backend.store([job]);
    const sessions = atTry(LATE_TRY, await stopProcessOf('reserved'));

    const ids = backend.reserve(['reserved'], 1).then((items) => items.map(idOf));
    await expect(ids).resolves.toEqual([job.id]);
    expect(sessions.asked).toBeGreaterThanOrEqual(LATE_TRY);
  });

  it('is asked again by a consumer', async () => {
    const backend = await openRabbitMq(vhost.url, options);
    const job = newJob({ queue: 'consumed' });
    await backend.store([job]);
    const sessions = atTry(LATE_TRY, await stopProcessOf('consumed'));

    const came: ReservedItem[] = [];
    const consumption = await backend.consume('consumed', {
      prefetch: 1,
      onItem: (item) => void came.push(item),
      onLost: (error) => expect.unreachable(error.message),
    });
    await waitFor('the job', () => came.length === 1);
    expect(came.map(idOf)).toEqual([job.id]);
    expect(sessions.asked).toBeGreaterThanOrEqual(LATE_TRY);
    await consumption.stop();
  });

  it('is cleared when it runs, and what was removed before is counted', async () => {
    const backend = await openRabbitMq(vhost.url, options);
    await backend.store([newJob({ queue: 'cleared' }), newJob({ queue: 'cleared', delaySeconds: 64 })]);
    const sessions = atTry(LATE_TRY, await stopProcessOf('cleared'));

    expect(await backend.clear('cleared')).toBe(2);
    expect(sessions.asked).toBeGreaterThanOrEqual(LATE_TRY);
  });

  it.each([
    { what: 'a queue of jobs', queue: 'pushed', delaySeconds: 0, starting: 'pushed' },
    {
      what: 'a tier of the ladder',
      queue: 'delayed',
      delaySeconds: 64,
      starting: tierQueueName('delayed', 64),
    },
  ])('is pushed to again, until its process runs: $what', async ({ queue, delaySeconds, starting }) => {
    const backend = await openRabbitMq(vhost.url, options);
    // Only the first publish of a connection to a quorum queue asks whether it runs.
    await (await openRabbitMq(vhost.url, options)).store([newJob({ queue, delaySeconds })]);
    const publishes = afterRefusals(LATE_TRY - 1, await stopProcessOf(starting));

    const job = newJob({ queue, delaySeconds });
    expect(await backend.store([job])).toEqual([{ status: 'applied' }]);
    expect(publishes.refused).toBeGreaterThanOrEqual(LATE_TRY - 1);
    // That of the other connection, and one copy of this one.
    expect(await backend.clear(queue)).toBe(2);
  });

  it('says of a push that it does not take that nothing was stored', async () => {
    const backend = await openRabbitMq(vhost.url, options);
    await (await openRabbitMq(vhost.url, options)).store([newJob({ queue: 'untaken' })]);
    const start = await stopProcessOf('untaken');
    afterRefusals(2, passTimeout);

    const [outcome] = await backend.store([newJob({ queue: 'untaken' })]);
    expect(outcome).toMatchObject({ status: 'refused', error: { code: 'PUBLISH_NOT_CONFIRMED' } });
    await start();
    expect(await backend.reserve(['untaken'], 2)).toHaveLength(1);
  });

  it('is told in the words of the broker where it does not start', async () => {
    const backend = await openRabbitMq(vhost.url, options);
    await backend.store([newJob({ queue: 'stays' })]);
    const start = await stopProcessOf('stays');
    atTry(2, passTimeout);

    await expect(backend.reserve(['stays'], 1)).rejects.toThrow('noproc');
    await start();
    expect(await backend.reserve(['stays'], 1)).toHaveLength(1);
  });
});
