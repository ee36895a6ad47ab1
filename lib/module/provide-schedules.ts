import type { Provider } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../contract/index.js';
import { componentsOf } from '../jobs/scope/index.js';
import { DeclaredSchedule, type ScheduleDeclaration } from '../features/schedules/index.js';
import { unknownConnection } from './connections.js';

/**
 * Declares recurring jobs. The workers that load this module push one job for each due time, however many of them run.
 * The connection needs a state store.
 *
 * @example providers: [...provideSchedules({ name: 'nightly-report', cron: '0 3 * * *', job: () => new BuildReport() })]
 * @throws QueueConfigurationException for an invalid schedule, here or at boot
 * @publicApi
 */
export function provideSchedules(...schedules: readonly ScheduleDeclaration[]): Provider[] {
  return schedules.map((declaration) => {
    const schedule = new DeclaredSchedule(declaration);
    return { provide: Symbol(`schedule ${schedule.name}`), useValue: schedule };
  });
}

/** Finds the schedules of all modules. They are values, so they exist before any provider is created. */
export function discoverSchedules(
  modules: ModulesContainer,
  connections: readonly string[],
): DeclaredSchedule[] {
  const schedules = componentsOf(modules).flatMap(({ wrapper: { token, instance } }) =>
    typeof token === 'symbol' && instance instanceof DeclaredSchedule ? [instance] : [],
  );
  for (const { description, connection } of schedules) {
    if (connections.includes(connection)) continue;
    throw new QueueConfigurationException(unknownConnection(`${description} uses`, connection, connections));
  }
  return schedules;
}
