// @module-tag no-server
import { randomUUID } from 'node:crypto';
import { Logger } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import { defineJob, Job, JobHandler, provideJobs, provideSchedules, sync } from '../../lib/index.js';
import { runJob } from '../../lib/testing.js';
import { boot, provider } from '../module/support/boot.js';
import { mentions } from '../support/mentions.js';

function jobWith(compute: (id: number) => unknown) {
  @Job()
  class Charge {
    readonly extra: unknown;

    constructor(readonly id: number) {
      this.extra = compute(id);
    }

    handle(): void {}
  }
  return Charge;
}

const rejection = (field: string) => ({
  code: 'UNSERIALIZABLE_JOB',
  message: expect.stringMatching(mentions(field)),
});

let counter = 0;

describe('a field that is not an argument', () => {
  it.each<[string, () => unknown]>([
    ['a random id', () => randomUUID()],
    ['a counter', () => (counter += 1)],
    ['a Date', () => new Date()],
    ['the time', () => Date.now()],
    ['the time as a string', () => Date()],
    ['the day', () => new Date().toISOString().slice(0, 10)],
    ['the day of the month', () => new Date().getDate()],
    ['the year', () => new Date().getFullYear()],
    ['a flag for the weekend', () => new Date().getDay() % 6 === 0],
    ['a flag for the night', () => new Date().getHours() < 6],
    ['the uptime', () => Math.round(performance.now() / 1_000)],
    ['a Temporal date', () => Temporal.Now.plainDateISO()],
    ['a part of a Temporal time', () => Temporal.Now.zonedDateTimeISO('UTC').year],
    ["a library's date", () => ((ms) => ({ valueOf: () => ms }))(Date.now())],
  ])('is rejected if it is %s, even while the clock stands still', async (_, compute) => {
    const { queue } = await boot([]);
    vi.useFakeTimers({ toFake: ['Date', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const clocks = () => [
      Date,
      Date.prototype.constructor,
      Temporal.Now,
      Reflect.get(performance, 'now'),
      Date.now(),
    ];
    const before = clocks();

    await expect(queue.push(new (jobWith(compute))(1))).rejects.toMatchObject(rejection('extra'));
    expect(clocks()).toEqual(before);
  });

  it.each<[string, (id: number) => unknown]>([
    ['a constant', () => 'mail'],
    ['undefined', () => undefined],
    ['NaN', () => NaN],
    ['an invalid Date', () => new Date(NaN)],
    ['derived from an argument', (id) => `order-${id}`],
    ['a Date from an argument', (id) => new Date(id)],
    ['derived from the class of a Date', (id) => new Date(id).constructor === Date],
    ['a logger', () => new Logger()],
    ['an object without a prototype', () => Object.create(null)],
    ['a function', () => () => 1],
    ['a symbol', () => Symbol('token')],
    ['a constant from code that reads the clock', () => [Date.now()].length],
  ])('is accepted if it is %s', async (_, compute) => {
    const { queue } = await boot([]);

    await expect(queue.push(new (jobWith(compute))(Date.now()))).resolves.toBeTypeOf('string');
  });

  it.each(['extra', 'undeclared'])(
    'is rejected if %s was assigned later, and is not shown',
    async (field) => {
      const { queue } = await boot([]);
      const Charge = jobWith(() => undefined);
      await queue.push(new Charge(1));

      const error = await queue
        .push(Object.assign(new Charge(1), { [field]: 'hunter2' }))
        .catch((each) => each);

      expect(error).toMatchObject(rejection(field));
      expect(error.message).not.toContain('hunter2');
    },
  );

  it('is compared through the getter of a #private field, but no other getter is called', async () => {
    @Job()
    class Purge {
      #dryRun = false;

      get dryRun(): boolean {
        return this.#dryRun;
      }

      set dryRun(value: boolean) {
        this.#dryRun = value;
      }

      get nonce(): string {
        return randomUUID();
      }
    }
    const { queue } = await boot([]);
    await queue.push(new Purge());

    await expect(queue.push(Object.assign(new Purge(), { dryRun: true }))).rejects.toMatchObject(
      rejection('dryRun'),
    );
  });

  it('is rejected by every kind of push', async () => {
    const Charge = jobWith(() => randomUUID());
    const First = defineJob('first');
    class Defined extends defineJob('defined') {
      readonly extra = randomUUID();
    }
    const { queue } = await boot([]);
    const inline = await boot(provideJobs(Charge), { connections: { default: sync() } });

    for (const push of [
      () => queue.push(new Defined()),
      () => queue.push(new Charge(1), { debounce: { key: 'a', seconds: 1 } }),
      () => queue.push(new Charge(1), { uniqueKey: 'a', onDuplicate: 'replace' }),
      () => queue.pushMany([new First(), new Charge(1)]),
      () => queue.chain([new First(), new Charge(1)]),
      () => queue.batch([new First(), new Charge(1)]),
      () => inline.queue.push(new Charge(1)),
      () => boot(provideSchedules({ name: 'nightly', cron: '0 3 * * *', job: () => new Charge(1) })),
    ])
      await expect(push()).rejects.toMatchObject(rejection('extra'));
  });

  it('is rejected in the child of a job with steps', async () => {
    const Charge = jobWith(() => randomUUID());
    const Order = defineJob('order', { steps: true });
    const handler = provider(JobHandler(Order), (_, { steps }) => steps.job('charge', new Charge(1)));
    const { app } = await boot([handler]);

    expect((await runJob(app, new Order())).error).toMatchObject(rejection('extra'));
  });

  function bootListenerOf(Event) {
    class Receipts {
      @OnQueuedEvent('paid', { types: [Event], sensitive: true })
      send(_event: unknown): void {}
    }
    return boot([Receipts], { imports: [EventEmitterModule.forRoot(), KinetisQueueListenersModule] });
  }

  it('fails the boot if the event of a queued listener generates it', async () => {
    class Paid {
      readonly at = new Date();

      constructor(readonly id: number) {}
    }
    await expect(bootListenerOf(Paid)).rejects.toMatchObject({
      ...rejection('"at"'),
      code: 'JOB_DECLARATION',
    });
  });

  it('is rejected if it was assigned to the event of a queued listener', async () => {
    class Paid {
      isTest = false;

      constructor(readonly id: number) {}
    }
    const { app } = await bootListenerOf(Paid);
    const event = Object.assign(new Paid(1), { isTest: true });
    await expect(app.get(EventEmitter2).emitAsync('paid', event)).rejects.toMatchObject(
      rejection('"isTest"'),
    );
  });
});

it('a job with only arguments and objects is constructed once, and may generate an argument', async () => {
  const constructed = vi.fn();
  @Job()
  class Charge {
    readonly logger = new Logger();

    constructor(readonly key: string = randomUUID()) {
      constructed();
    }
  }
  const { queue } = await boot([]);

  await queue.push(new Charge());

  expect(constructed).toHaveBeenCalledOnce();
});

it('a handler can push its own job again, unless it has changed a field', async () => {
  @Job()
  class Poll {
    page = 1;

    constructor(readonly url: string) {}
  }
  const { queue, queues } = await boot([]);
  await queue.push(new Poll('a'));
  const [rebuilt] = queues.pushed(Poll).jobs;

  await queue.push(rebuilt);
  rebuilt.page += 1;
  await expect(queue.push(rebuilt)).rejects.toMatchObject(rejection('page'));
});
