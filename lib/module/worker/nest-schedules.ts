import type { INestApplicationContext } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';

/** The part of `@nestjs/schedule`'s registry that is read here. The package itself is never imported. */
interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, { readonly isActive?: boolean; readonly running?: boolean }>;
  getIntervals(): readonly string[];
  getTimeouts(): readonly string[];
}

/** Counts the crons, intervals and timeouts that `@nestjs/schedule` runs in an initialized application. */
export function countNestSchedules(app: INestApplicationContext): number {
  let count = 0;
  for (const { providers } of app.get(ModulesContainer, { strict: false }).values()) {
    for (const { name, instance } of providers.values()) {
      if (name !== 'SchedulerRegistry' || !isRegistry(instance)) continue;
      // A disabled cron is registered, but not started. `running` was renamed to `isActive` in version 4 of `cron`.
      const crons = [...instance.getCronJobs().values()].filter((cron) => cron.isActive ?? cron.running);
      count += crons.length + instance.getIntervals().length + instance.getTimeouts().length;
    }
  }
  return count;
}

function isRegistry(instance: unknown): instance is SchedulerRegistry {
  const methods = ['getCronJobs', 'getIntervals', 'getTimeouts'];
  return methods.every((method) => typeof Reflect.get(Object(instance), method) === 'function');
}
