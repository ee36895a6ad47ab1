// @module-tag no-server
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { beforeEach, describe, expect, test } from 'vitest';
import { KinetisQueueModule, memory } from '../../lib/index.js';
import { AppModule, WorkerModule } from '../docs/guide/schedule.modules.js';
import { eventually } from '../support/eventually.js';
import { start } from './support/run.js';

const { CronJob } = createRequire(import.meta.resolve('@nestjs/schedule'))('cron');

const ONCE = ['--once', '--poll-timeout=0.01', '--queue=default'];
const EVERY_SECOND = '* * * * * *';

let fired = 0;
const fire = (): void => void (fired += 1);
beforeEach(() => void (fired = 0));

function decorated(decorator: MethodDecorator): Type {
  @Injectable()
  class Scheduled {
    @decorator
    tick(): void {
      fire();
    }
  }
  return Scheduled;
}

function registering(hook: string, register: (registry: SchedulerRegistry) => void): Type {
  @Injectable()
  class Registering {
    constructor(readonly registry: SchedulerRegistry) {
      if (hook === 'constructor') register(registry);
      else Object.assign(this, { [hook]: () => register(registry) });
    }
  }
  return Registering;
}

/** Timers fire in the order of their ends, so the boot lasts until those of the test are due. */
@Injectable()
class SlowBoot {
  onApplicationBootstrap = () => sleep(20);
}

function scheduling(providers: Type[], worker?: object): Type {
  const queues = KinetisQueueModule.forRoot({ connections: { default: memory() }, worker });
  @Module({ imports: [queues, ScheduleModule.forRoot()], providers: [...providers, SlowBoot] })
  class SchedulingModule {}
  return SchedulingModule;
}

function addCron(registry: SchedulerRegistry): void {
  const cron = new CronJob('0 3 29 2 *', fire);
  registry.addCronJob('added', cron);
  cron.start();
}

const addInterval = (registry: SchedulerRegistry) => registry.addInterval('added', setInterval(fire, 5));

describe.each([
  ['@Cron', decorated(Cron(EVERY_SECOND))],
  ['@Cron with an initial delay', decorated(Cron(EVERY_SECOND, { initialDelay: 1 }))],
  ['@Interval', decorated(Interval(1))],
  ['@Timeout', decorated(Timeout(0))],
  ['a cron that a boot hook adds', registering('onApplicationBootstrap', addCron)],
  ['an interval that a boot hook adds', registering('onModuleInit', addInterval)],
  ['a cron that a constructor adds', registering('constructor', addCron)],
])('with %s', (_name, provider) => {
  test('a worker does not start, and nothing has fired', async () => {
    const run = start(scheduling([provider]), ONCE);
    expect(await run.ended).toBe(64);
    expect(run.log.event('worker.not-started')).toHaveLength(1);
    expect(run.log.event('worker.started')).toEqual([]);
    expect(fired).toBe(0);
  });

  test('a worker that skips it starts, and nothing fires', async () => {
    let active: unknown[] = [];
    const run = start(scheduling([provider]), [...ONCE, '--nest-schedules=skip'], (app) => {
      const crons = [...app.get(SchedulerRegistry).getCronJobs().values()];
      active = crons.filter((cron) => cron.isActive ?? cron.running);
    });
    expect(await run.ended).toBe(0);
    expect({ fired, active }).toEqual({ fired: 0, active: [] });
  });
});

test.each([
  ['flag', ['--nest-schedules=run'], {}],
  ['variable', [], { QUEUE_NEST_SCHEDULES: 'run' }],
])('the %s lets a worker run them', async (_name, flags, env) => {
  const run = start(
    scheduling([decorated(Timeout(0))]),
    [...ONCE, ...flags],
    () => eventually('the timeout', () => fired === 1),
    env,
  );
  expect(await run.ended).toBe(0);
});

test('another value is rejected', async () => {
  expect(await start(WorkerModule, [...ONCE, '--nest-schedules=true']).ended).toBe(64);
});

test('a skipped cron can be looked up, and a timeout that is added after the boot fires', async () => {
  const module = scheduling([decorated(Cron(EVERY_SECOND, { name: 'report' }))]);
  const run = start(module, [...ONCE, '--nest-schedules=skip'], async (app) => {
    const registry = app.get(SchedulerRegistry);
    registry.getCronJob('report');
    await new Promise((resolve) => registry.addTimeout('late', setTimeout(resolve, 1)));
  });
  expect(await run.ended).toBe(0);
});

test('a disabled cron does not keep a worker from starting, and can be started later', async () => {
  const module = scheduling([decorated(Cron('0 3 * * *', { name: 'report', disabled: true }))]);
  const run = start(module, ONCE, (app) => {
    // The check follows this function.
    setImmediate(() => app.get(SchedulerRegistry).getCronJob('report').start());
  });
  const cron = (await run.app).get(SchedulerRegistry).getCronJob('report');
  await new Promise((resolve) => setImmediate(resolve));
  expect(cron.isActive ?? cron.running).toBe(true);
  expect(await run.ended).toBe(0);
});

test('an application with a worker inside runs them', async () => {
  const module = scheduling([decorated(Timeout(0))], { queues: ['default'] });
  const app = await NestFactory.createApplicationContext(module, { logger: false });
  await eventually('the timeout', () => fired === 1);
  await app.close();
});

test('of the documented modules, only that of the worker starts without the option', async () => {
  expect(await start(WorkerModule, ONCE).ended).toBe(0);
  expect(await start(AppModule, ONCE).ended).toBe(64);
});
