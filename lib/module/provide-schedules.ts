import type { Provider } from '@nestjs/common';
import { DeclaredSchedule, type ScheduleDeclaration } from '../features/schedules/index.js';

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
