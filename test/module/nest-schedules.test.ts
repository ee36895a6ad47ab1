import { Injectable, Module, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { expect, test } from 'vitest';
import { KinetisQueueModule, memory } from '../../lib/index.js';
import { AppModule, WorkerModule } from '../docs/guide/schedule.modules.js';
import { start } from './support/run.js';

async function warningsOf(module: Type) {
  const run = start(module, ['--once', '--poll-timeout=0.01', '--queue=default']);
  expect(await run.ended).toBe(0);
  return run.log.event('worker.runs-schedules');
}

function scheduling(provider: Type): Type {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } }), ScheduleModule.forRoot()],
    providers: [provider],
  })
  class SchedulingModule {}
  return SchedulingModule;
}

test('a worker that also runs a cron warns at boot', async () => {
  expect(await warningsOf(AppModule)).toMatchObject([{ schedules: 1 }]);
});

test('the documented worker module runs no cron and does not warn', async () => {
  expect(await warningsOf(WorkerModule)).toEqual([]);
});

test('an interval counts as a schedule', async () => {
  @Injectable()
  class Poller {
    @Interval(3_600_000)
    poll(): void {}
  }
  expect(await warningsOf(scheduling(Poller))).toMatchObject([{ schedules: 1 }]);
});

test('a disabled cron causes no warning', async () => {
  @Injectable()
  class Cleaner {
    @Cron('0 3 * * *', { disabled: true })
    clean(): void {}
  }
  expect(await warningsOf(scheduling(Cleaner))).toEqual([]);
});
