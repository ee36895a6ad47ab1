// @module-tag no-server
import {
  Inject,
  Injectable,
  Module,
  type OnApplicationBootstrap,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import {
  type BackendFactory,
  type InAppWorkerOptions,
  Job,
  KinetisQueueModule,
  memory,
  provideJobs,
  QueueConfigurationException,
  sync,
} from '../../lib/index.js';
import { Queue } from '../../lib/api/index.js';
import { QueueApplication } from '../../lib/module/queue-application.js';
import { eventually } from '../support/eventually.js';
import { Gate, Journal, Mail, Note, Slow } from './support/jobs.js';
import { sendFromParent } from './support/run.js';
import { mentions } from '../support/mentions.js';

/** A database as an imported module has it. */
@Injectable()
class Database implements OnModuleDestroy {
  open = true;

  onModuleDestroy(): void {
    this.open = false;
  }
}

@Module({ providers: [Database], exports: [Database] })
class DatabaseModule {}

/** The root module's own. */
@Injectable()
class RootPool extends Database {}

@Injectable()
class Watcher implements OnApplicationBootstrap, OnModuleInit {
  constructor(
    @Inject(Journal) readonly journal: Journal,
    @Inject(Queue) readonly queue: Queue,
  ) {}

  async onModuleInit(): Promise<void> {
    await this.queue.push(new Note('job'));
  }

  async onApplicationBootstrap(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    this.journal.write('bootstrapped');
  }
}

function application(worker: InAppWorkerOptions, backend: BackendFactory = memory()) {
  @Module({
    imports: [DatabaseModule, KinetisQueueModule.forRoot({ connections: { default: backend }, worker })],
    providers: [Journal, Gate, Watcher, RootPool, ...provideJobs(Note, Slow, Mail)],
  })
  class AppModule {}
  return NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
}

describe('the worker inside the application', () => {
  test('starts when every onApplicationBootstrap is over', async () => {
    const app = await application({});
    const journal = app.get(Journal);
    await journal.has(2);
    expect(journal.lines).toEqual(['bootstrapped', 'job']);
    await app.close();
  });

  test("finishes its jobs and starts no other after PM2's shutdown message", async () => {
    vi.stubEnv('pm_id', '0');
    onTestFinished(() => void vi.unstubAllEnvs());
    const listeners = process.listenerCount('message');
    const app = await application({ queues: ['slow'], concurrency: 1 });
    const [journal, queue] = [app.get(Journal), app.get(Queue)];
    await queue.pushMany([new Slow('first'), new Slow('second')]);
    await journal.has(2);
    const [worker] = app.get(QueueApplication).workers.all();
    sendFromParent('shutdown');
    app.get(Gate).open();
    expect(await worker?.ended).toMatchObject({ exitCode: 0 });
    expect(journal.lines).toEqual(['bootstrapped', 'first began', 'first ended']);
    await app.close();
    expect(process.listenerCount('message')).toBe(listeners);
  });

  test("does not start if PM2's shutdown message comes during the boot", async () => {
    vi.stubEnv('pm_id', '0');
    onTestFinished(() => void vi.unstubAllEnvs());
    const app = await application({}, async (context) => (sendFromParent('shutdown'), memory()(context)));
    expect(
      app
        .get(QueueApplication)
        .workers.all()
        .filter(({ isStarted }) => isStarted),
    ).toEqual([]);
    expect(await app.get(Queue).size()).toBe(1);
    await app.close();
  });

  test('watches the queues that its options name', async () => {
    const app = await application({ queues: ['mail'] });
    const journal = app.get(Journal);
    await app.get(Queue).push(new Mail('mail'));
    await journal.has(2);
    expect(journal.lines).toEqual(['bootstrapped', 'mail']);
    expect(await app.get(Queue).size()).toBe(1);
    await app.close();
  });

  test("drains before any provider is destroyed, the root module's own included, and pushing works meanwhile", async () => {
    const app = await application({ queues: ['default', 'slow', 'mail'] });
    const [journal, gate, queue] = [app.get(Journal), app.get(Gate), app.get(Queue)];
    const databases = [app.get(Database, { strict: false }), app.get(RootPool)];
    await queue.push(new Slow('slow'));
    await journal.has(3);
    const closing = app.close();
    await new Promise((resolve) => setImmediate(resolve));
    expect(databases.map(({ open }) => open)).toEqual([true, true]);
    await queue.push(new Mail('left for later'));
    gate.open();
    await journal.has(4);
    expect(databases.map(({ open }) => open)).toEqual([true, true]);
    await closing;
    expect(journal.lines).toEqual(['bootstrapped', 'job', 'slow began', 'slow ended']);
    expect(databases.map(({ open }) => open)).toEqual([false, false]);
    expect(await queue.size('mail')).toBe(1);
  });

  test('aborts what does not end within the shutdown timeout, and gives it back', async () => {
    const app = await application({ queues: ['default', 'slow'], shutdownTimeoutSeconds: 0.01 });
    const [journal, queue] = [app.get(Journal), app.get(Queue)];
    await queue.push(new Slow('slow'));
    await journal.has(3);
    await app.close();
    expect(journal.lines.at(-1)).toBe('slow aborted');
  });

  test('never ends the process: it stops, and says so', async () => {
    const exit = vi.spyOn(process, 'exit').mockImplementation(() => {
      throw new Error('process.exit was called');
    });
    const broken: BackendFactory = async (context) => {
      const backend = await memory()(context);
      backend.reserve = () => Promise.reject(new Error('a defect'));
      return backend;
    };
    const app = await application({}, broken);
    const worker = app.get(QueueApplication, { strict: false }).workers;
    await eventually('the worker to stop', () => !worker.running);
    expect(worker.result).toMatchObject({ exitCode: 70 });
    await app.close();
    expect(exit).not.toHaveBeenCalled();
    exit.mockRestore();
  });

  test('is not started where a push runs its job', async () => {
    const app = await application({}, sync());
    expect(app.get(QueueApplication, { strict: false }).workers.running).toBe(false);
    await app.close();
  });

  test.each([
    [{ concurrency: 0 }, ['worker.concurrency']],
    [{ queues: [] }, ['worker.queues']],
    [{ connection: 'ledger' }, ['default', 'ledger']],
    [{ concurency: 2 } as InAppWorkerOptions, ['concurency']],
  ])('%j is refused at boot', async (worker, facts) => {
    const booting = application(worker);
    await expect(booting).rejects.toThrow(QueueConfigurationException);
    await expect(booting).rejects.toThrow(mentions(...facts));
  });
});

describe('the order of queues', () => {
  async function orderOfRuns(worker: InAppWorkerOptions): Promise<string> {
    const ran: string[] = [];
    const jobs = ['a', 'b', 'c'].map((queue) => {
      class OnQueue {
        handle(): void {
          ran.push(queue);
        }
      }
      Job({ name: `on-${queue}`, queue })(OnQueue);
      return OnQueue;
    });
    @Module({
      imports: [KinetisQueueModule.forRoot({ connections: { default: memory() }, worker })],
      providers: provideJobs(...jobs),
    })
    class AppModule {
      constructor(@Inject(Queue) readonly queue: Queue) {}

      async onModuleInit(): Promise<void> {
        const [A, , C] = jobs;
        await this.queue.pushMany([new A(), new A(), new A(), new A(), new C(), new C()]);
      }
    }
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    await eventually('all jobs', () => ran.length === 6);
    await app.close();
    return ran.join('');
  }

  test('queues take turns when no list is given', async () => {
    expect(await orderOfRuns({})).toBe('acacaa');
  });

  test('a list is a strict priority', async () => {
    expect(await orderOfRuns({ queues: ['a', 'b', 'c'] })).toBe('aaaacc');
  });
});
