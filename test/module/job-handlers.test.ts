// @module-tag no-server
import { once } from 'node:events';
import { inspect } from 'node:util';
import { Inject, Injectable, type Provider, Scope } from '@nestjs/common';
import { ContextIdFactory, REQUEST } from '@nestjs/core';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  defineJob,
  Handle,
  Job,
  JobDeclarationException,
  JobDelivery,
  JobHandler,
  JobTimeoutException,
  memory,
  OnJobFailed,
  provideJobs,
  provideSchedules,
  Queue,
  QueueSchedules,
  sync,
  UnresolvableJobParameterException,
} from '../../lib/index.js';
import { QueueApplication } from '../../lib/module/queue-application.js';
import { advanceTime, drain, runJob } from '../../lib/testing.js';
import { noSubTrees, TenantStrategy } from '../jobs/scope/tenants.js';
import { boot, provider } from './support/boot.js';

const error = new Error('down');
const failing = () => Promise.reject(error);

class Double extends defineJob<number, number>('double', { queue: 'math', track: true }) {}

@Injectable()
class Calculator {
  readonly seen: number[] = [];

  constructor(readonly queue: Queue) {}

  ask(value: number): Promise<string> {
    return this.queue.push(new Double(value));
  }

  @JobHandler(Double)
  double({ data }: Double): number {
    this.seen.push(data);
    return 2 * data;
  }
}

describe('running', () => {
  test('a service pushes the job that it handles, and a worker finds its queue', async () => {
    const { app, queue } = await boot([Calculator], {
      connections: { default: memory({ stateStore: true }) },
      worker: {},
    });

    expect(await queue.job(await app.get(Calculator).ask(21), Double).result()).toBe(42);
  });

  test('sync() runs the handler inside the middleware', async () => {
    const order: string[] = [];
    class Around {
      async use(_: JobDelivery, next: () => Promise<void>): Promise<void> {
        order.push('before');
        await next();
        order.push('after');
      }
    }
    const handler = provider(JobHandler(Double), (_, { name }: JobDelivery) => order.push(name));
    const { queue } = await boot([handler, Around], {
      connections: { default: sync() },
      middleware: [Around],
    });

    await queue.push(new Double(1));

    expect(order).toEqual(['before', 'double', 'after']);
  });

  test('a timeout aborts the signal', async () => {
    const Slow = defineJob('slow', { timeoutSeconds: 0.01 });
    const { app } = await boot([
      provider(JobHandler(Slow), (_, { signal }: JobDelivery) =>
        once(signal, 'abort').then(() => signal.throwIfAborted()),
      ),
    ]);

    expect(await runJob(app, new Slow())).toMatchObject({ error: expect.any(JobTimeoutException) });
  });

  test('chains, batches, flows and schedules run', async () => {
    const declared = provideSchedules({ name: 'declared', everySeconds: 60, job: () => new Double(8) });
    const { app, queue, queues } = await boot([Calculator, ...declared]);

    await queue.chain([new Double(1), { job: new Double(2) }]);
    await queue.batch([new Double(3), { chain: [new Double(4)] }], { onSuccess: new Double(5) });
    await queue.flow({ first: new Double(6), second: { job: new Double(7), after: ['first'] } });
    await (await app.resolve(QueueSchedules)).upsert('stored', { everySeconds: 60, job: new Double(9) });
    await advanceTime(app, 61);
    await drain(app);

    expect(app.get(Calculator).seen.toSorted()).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9]);
    queues.chained([new Double(1), Double]);
    queues.pushed(Double, { args: { data: 5 } }).times(1);
  });

  test("a subclass's uniqueKey() drops duplicates and finds the job", async () => {
    class Export extends defineJob<string>('export', { queue: 'exports' }) {
      uniqueKey(): string {
        return this.data;
      }
    }
    const { queue } = await boot([]);

    const [id, duplicate] = await queue.pushMany([new Export('a'), new Export('a')]);

    expect(duplicate).toBeNull();
    expect(await queue.find('a', Export)).toMatchObject({ id });
  });

  test('one method handles classes that were defined in a loop', async () => {
    const classes = ['a', 'b'].map((name) => defineJob<number>(name));
    const seen: string[] = [];
    const { app, queue } = await boot([
      provider(JobHandler(classes), (job, { name }) => seen.push(name + job.data)),
    ]);

    await queue.pushMany(classes.map((Each, index) => new Each(index)));
    await drain(app);

    expect(seen).toEqual(['a0', 'b1']);
  });

  test('a @Job() class needs no handle(), even if it looks like an entry', async () => {
    @Job()
    class Hire {
      constructor(
        readonly job: string,
        readonly chain: string,
      ) {}
    }
    const run = vi.fn();
    const { app, queue } = await boot([provider(JobHandler(Hire), run), ...provideJobs(Hire)]);

    await queue.flow({ only: new Hire('cook', 'diner') });
    await drain(app);

    expect(run).toHaveBeenCalledExactlyOnceWith(new Hire('cook', 'diner'), expect.any(JobDelivery));
  });

  test('a job that was pushed in one style runs in the other', async () => {
    class Own extends defineJob<number>('double', { queue: 'math', track: true }) {
      @Handle()
      handle(delivery: JobDelivery): number {
        return this.data + delivery.attempts;
      }
    }
    for (const [providers, job] of [
      [[Calculator], new Own(2)],
      [provideJobs(Own), new Double(3)],
    ]) {
      const { app, queue } = await boot(providers, {
        connections: { default: memory({ stateStore: true }) },
      });
      await queue.push(job);

      expect(await drain(app)).toMatchObject([{ status: { result: 4 } }]);
    }
  });

  test('a sensitive field appears neither in a stored error nor in a failed assertion', async () => {
    const Login = defineJob<{ token: string }>('login', { sensitive: ['token'], track: true });
    const { app, queue, queues } = await boot([
      provider(JobHandler(Login), ({ data }) => Promise.reject(new Error(`bad ${data.token}`))),
    ]);
    const id = await queue.push(new Login({ token: 'hunter2' }));
    await drain(app);
    const assertion = () => queues.pushed(Login, { args: { data: { token: 'hunter3' } } });

    expect(inspect(await queue.job(id).status())).toContain('bad [redacted]');
    expect(assertion).toThrow('[redacted]');
    expect(assertion).not.toThrow('hunter');
  });
});

describe('scopes', () => {
  test.for(['class', 'factory'])(
    'a request-scoped %s is created and disposed of for each job',
    async (kind) => {
      const disposed: string[] = [];
      @Injectable()
      class Scoped {
        constructor(readonly delivery: JobDelivery) {}
        @JobHandler(Double)
        run(): void {}
        [Symbol.dispose](): void {
          disposed.push(this.delivery.id);
        }
      }
      const factory = {
        provide: Scoped,
        inject: [JobDelivery],
        useFactory: (each: JobDelivery) => new Scoped(each),
      };
      const { app, queue } = await boot([kind === 'class' ? Scoped : factory]);

      const ids = await queue.pushMany([new Double(1), new Double(2)]);

      expect(await drain(app)).toMatchObject([{ outcome: 'acked' }, { outcome: 'acked' }]);
      expect(disposed).toEqual(ids);
    },
  );

  test('a durable provider is created once for each tenant', async () => {
    @Injectable({ scope: Scope.REQUEST, durable: true })
    class Durable {
      calls = 0;
      constructor(@Inject(REQUEST) readonly payload: { tenant: string }) {}
      @JobHandler(Double)
      run(): string {
        return this.payload.tenant + (this.calls += 1);
      }
    }
    const { app, queue } = await boot([Durable]);
    ContextIdFactory.apply(new TenantStrategy());
    onTestFinished(() => ContextIdFactory.apply(noSubTrees));

    for (const tenant of 'aba') await queue.push(new Double(1), { metadata: { 'x-tenant-id': tenant } });

    expect((await drain(app)).map(({ status }) => status?.result)).toEqual(['a1', 'b1', 'a2']);
  });

  test('an inherited handler of an instance with several tokens runs once', async () => {
    class Child extends Calculator {}
    const { app } = await boot([
      { provide: Child, useFactory: async () => new Child(null) },
      { provide: 'alias', useExisting: Child },
      { provide: 'factory', inject: [Child], useFactory: (child: Child) => child },
    ]);

    await runJob(app, new Double(1));

    expect(app.get(Child).seen).toEqual([1]);
  });
});

describe('@OnJobFailed()', () => {
  test("a provider's method is called after the last attempt, in both styles", async () => {
    const Defined = defineJob<number>('defined');
    @Job()
    class Own {
      handle(): Promise<void> {
        return failing();
      }
    }
    const failed = vi.fn();
    const { app, queue } = await boot([
      ...provideJobs(Own),
      provider(JobHandler(Defined), failing),
      provider(OnJobFailed([Defined, Own]), failed, Scope.REQUEST),
    ]);
    const jobs = [new Defined(1), new Own()];

    await queue.pushMany(jobs, { maxAttempts: 2, backoff: 0 });
    await drain(app);

    expect(failed.mock.calls).toEqual(
      jobs.map((job) => [job, error, expect.objectContaining({ attempts: 2 })]),
    );
  });

  test("the job's own method needs provideJobs() only to inject providers", async () => {
    const failed = vi.fn();
    class Simple extends defineJob('simple') {
      @OnJobFailed()
      failed(reason: unknown, delivery: JobDelivery): void {
        failed(reason, delivery.name);
      }
    }
    class Injecting extends defineJob('injecting') {
      @OnJobFailed()
      failed(reason: unknown, queue: Queue): void {
        failed(reason, queue.name);
      }
    }
    const handler = provider(JobHandler([Simple, Injecting]), failing);
    await expect(boot([handler])).rejects.toThrow(UnresolvableJobParameterException);
    const { app } = await boot([handler, ...provideJobs(Injecting)]);

    await runJob(app, new Simple());
    await runJob(app, new Injecting());

    expect(failed.mock.calls).toEqual([
      [error, 'simple'],
      [error, 'default'],
    ]);
  });
});

describe('declarations', () => {
  const chunk = { size: 10 };
  @Job()
  class Own {
    handle(): void {}
  }

  test.for<[string, Provider[]]>([
    ['two providers handle a job', [Calculator, provider(JobHandler(Double))]],
    ['a provider handles a job that has handle()', [provider(JobHandler(Own))]],
    ['two classes share a name', [Calculator, provider(JobHandler(defineJob('double')))]],
    ['a job has two @OnJobFailed() methods', [provider(OnJobFailed(Own)), provider(OnJobFailed(Own))]],
    [
      'a request-scoped provider takes chunks',
      [provider(JobHandler(Double, { chunk }), failing, Scope.REQUEST)],
    ],
  ])('boot fails if %s', async ([, providers]) => {
    await expect(boot(providers)).rejects.toThrow(JobDeclarationException);
  });

  test('an application without the handler boots and pushes, but cannot run the job', async () => {
    const { app, queue } = await boot(provideJobs(Double));

    await queue.push(new Double(1));

    await expect(drain(app)).rejects.toThrow(JobDeclarationException);
    await expect(runJob(app, new Double(1))).rejects.toThrow(JobDeclarationException);
  });

  test.for([
    () => provider(JobHandler(undefined)),
    () => provider(JobHandler('double')),
    () => provider(JobHandler([Double, Calculator])),
    () => provider(JobHandler(Double, { concurrency: 1 })),
    () => provider(JobHandler(Double, { chunk: { size: 0 } })),
    () => provider(OnJobFailed(Calculator)),
    () => JobHandler(Double)(Calculator.prototype, 'seen'),
    () => JobHandler(Double)(Calculator, 'toString'),
  ])('invalid decorator %# is rejected', (declare) => {
    expect(declare).toThrow(JobDeclarationException);
  });

  test('a chunk handler is offered to workers, and runJob() gives it a chunk of one', async () => {
    const run = (jobs: Double[], [delivery]: JobDelivery[]) =>
      jobs.map(({ data }) => (data === 0 ? error : delivery.name));
    const { app } = await boot([provider(JobHandler(Double, { chunk }), run)]);
    const { scopes, registry } = app.get(QueueApplication).jobs;

    expect(scopes.chunkHandlers.get(registry.find('double'))).toMatchObject({ size: 10, waitSeconds: 1 });
    expect(await runJob(app, new Double(1))).toMatchObject({ status: { result: 'double' } });
    expect(await runJob(app, new Double(0))).toMatchObject({ outcome: 'failed', error });
  });
});
