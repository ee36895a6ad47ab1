// Every command, in the order of `--help`. A command's module is loaded only when it runs, so import nothing here but types.
import type { Command } from './command.js';

export interface ListedCommand {
  /** One or two words, such as "stats" or "failed list". */
  readonly name: string;
  readonly summary: string;
  load(): Promise<Command>;
}

export const COMMANDS: readonly ListedCommand[] = [
  {
    name: 'stats',
    summary: 'Shows job counts per queue.',
    load: async () => (await import('./commands/stats.js')).statsCommand,
  },
  {
    name: 'workers',
    summary: 'Lists the live workers, or the jobs that they are running.',
    load: async () => (await import('./commands/monitoring.js')).workersCommand,
  },
  {
    name: 'failed summary',
    summary: 'Groups failed and retrying jobs by job name and error, most common first.',
    load: async () => (await import('./commands/failed-matching.js')).summaryCommand,
  },
  {
    name: 'failed list',
    summary: 'Lists failed jobs, newest first.',
    load: async () => (await import('./commands/failed.js')).listCommand,
  },
  {
    name: 'failed show',
    summary: 'Shows the details of failed jobs by id.',
    load: async () => (await import('./commands/failed.js')).showCommand,
  },
  {
    name: 'failed retry',
    summary: 'Retries failed jobs and resets their attempts.',
    load: async () => (await import('./commands/failed.js')).retryCommand,
  },
  {
    name: 'failed forget',
    summary: 'Deletes failed jobs by id or by filter.',
    load: async () => (await import('./commands/failed.js')).forgetCommand,
  },
  {
    name: 'failed flush',
    summary: 'Deletes the failed jobs of queues.',
    load: async () => (await import('./commands/failed.js')).flushCommand,
  },
  {
    name: 'job show',
    summary: 'Shows jobs by id or unique key, and says why they wait.',
    load: async () => (await import('./commands/jobs.js')).jobShowCommand,
  },
  {
    name: 'job search',
    summary: 'Finds jobs by unique key, name, group, metadata, error, text or time.',
    load: async () => (await import('./commands/jobs.js')).jobSearchCommand,
  },
  {
    name: 'job cancel',
    summary: 'Cancels jobs by id or unique key.',
    load: async () => (await import('./commands/jobs.js')).jobCancelCommand,
  },
  {
    name: 'job reschedule',
    summary: 'Gives waiting jobs a new due time, by id or unique key.',
    load: async () => (await import('./commands/jobs.js')).jobRescheduleCommand,
  },
  {
    name: 'job rerun',
    summary: 'Runs finished jobs again, and prints the ids that will run.',
    load: async () => (await import('./commands/rerun.js')).jobRerunCommand,
  },
  {
    name: 'job erase',
    summary:
      'Deletes the matching jobs in any state, with all their data. Without --force, it only counts them.',
    load: async () => (await import('./commands/erase.js')).jobEraseCommand,
  },
  {
    name: 'job waiting',
    summary: 'Lists the parked jobs, which wait between their steps, with the longest wait first.',
    load: async () => (await import('./commands/steps.js')).waitingCommand,
  },
  {
    name: 'job signal',
    summary: 'Sends a signal to a job with steps, by id or unique key.',
    load: async () => (await import('./commands/steps.js')).signalCommand,
  },
  {
    name: 'job owing',
    summary: 'Lists the jobs of all queues that have an unfinished undo, oldest first.',
    load: async () => (await import('./commands/steps.js')).owingCommand,
  },
  {
    name: 'job undo',
    summary: 'Retries the unfinished undos of jobs, and runs no other step.',
    load: async () => (await import('./commands/steps.js')).undoCommand,
  },
  {
    name: 'job forget-steps',
    summary: 'Deletes the steps and unfinished undos of jobs that have ended.',
    load: async () => (await import('./commands/steps.js')).forgetCommand,
  },
  {
    name: 'history clear',
    summary: 'Deletes the statuses and results of finished tracked jobs.',
    load: async () => (await import('./commands/history.js')).historyClearCommand,
  },
  {
    name: 'metrics clear',
    summary: 'Deletes the history that `stats --since` shows.',
    load: async () => (await import('./commands/monitoring.js')).metricsClearCommand,
  },
  {
    name: 'batch list',
    summary: 'Lists batches and flows with their counts, newest first.',
    load: async () => (await import('./commands/batches.js')).listCommand,
  },
  {
    name: 'batch show',
    summary: 'Shows the status of a batch or flow, its members and what they wait for.',
    load: async () => (await import('./commands/batches.js')).showCommand,
  },
  {
    name: 'batch cancel',
    summary: 'Cancels the unfinished members of a batch or flow.',
    load: async () => (await import('./commands/batches.js')).cancelCommand,
  },
  {
    name: 'batch retry',
    summary: 'Pushes the failed members of a batch or flow again.',
    load: async () => (await import('./commands/batches.js')).retryCommand,
  },
  {
    name: 'batch remove',
    summary: 'Deletes a batch or flow that has ended.',
    load: async () => (await import('./commands/batches.js')).removeCommand,
  },
  {
    name: 'schedules list',
    summary: 'Lists schedules with their next run times and recent outcomes.',
    load: async () => (await import('./commands/schedules.js')).listCommand,
  },
  {
    name: 'schedules show',
    summary: 'Shows a schedule and the outcomes of its last ten jobs.',
    load: async () => (await import('./commands/schedules.js')).showCommand,
  },
  {
    name: 'schedules pause',
    summary: 'Stops a schedule from firing in all workers.',
    load: async () => (await import('./commands/schedules.js')).pauseCommand,
  },
  {
    name: 'schedules resume',
    summary: 'Resumes a schedule at its next due time.',
    load: async () => (await import('./commands/schedules.js')).resumeCommand,
  },
  {
    name: 'schedules run',
    summary: 'Pushes the job of a schedule now.',
    load: async () => (await import('./commands/schedules.js')).runCommand,
  },
  {
    name: 'schedules remove',
    summary: 'Deletes a schedule, but not the jobs that it has pushed.',
    load: async () => (await import('./commands/schedules.js')).removeCommand,
  },
  {
    name: 'limits show',
    summary: 'Shows the limits of queues, their overrides, and their largest and paused groups.',
    load: async () => (await import('./commands/limits.js')).showCommand,
  },
  {
    name: 'limits set',
    summary: 'Overrides limits of queues for all workers.',
    load: async () => (await import('./commands/limits.js')).setCommand,
  },
  {
    name: 'limits reset',
    summary: 'Removes the overrides of queues, so that their configured limits apply again.',
    load: async () => (await import('./commands/limits.js')).resetCommand,
  },
  {
    name: 'demand',
    summary: 'Shows the work that could start now, plus running jobs.',
    load: async () => (await import('./commands/demand.js')).demandCommand,
  },
  {
    name: 'pause',
    summary: 'Pauses queues, or one of their groups, for all workers.',
    load: async () => (await import('./commands/queues.js')).pauseCommand,
  },
  {
    name: 'resume',
    summary: 'Resumes paused queues, or one of their groups.',
    load: async () => (await import('./commands/queues.js')).resumeCommand,
  },
  {
    name: 'clear',
    summary: 'Deletes the ready, delayed and parked jobs of queues, or of one of their groups.',
    load: async () => (await import('./commands/queues.js')).clearCommand,
  },
  {
    name: 'move',
    summary: 'Moves jobs from one connection to another.',
    load: async () => (await import('./commands/move.js')).moveCommand,
  },
  {
    name: 'import bullmq',
    summary: 'Moves waiting jobs and job schedulers from BullMQ 5 or 6.',
    load: async () => (await import('./commands/bullmq.js')).importCommand,
  },
  {
    name: 'export bullmq',
    summary: 'Moves waiting jobs and job schedulers to BullMQ 5 or 6.',
    load: async () => (await import('./commands/bullmq.js')).exportCommand,
  },
  {
    name: 'migrate',
    summary: "Creates or upgrades the queue's SQL tables.",
    load: async () => (await import('./commands/migrate.js')).migrateCommand,
  },
  {
    name: 'doctor',
    summary: 'Finds problems that can block or lose jobs, and suggests fixes.',
    load: async () => (await import('./commands/doctor.js')).doctorCommand,
  },
  {
    name: 'dashboard',
    summary: 'Serves the dashboard on this machine, with a generated password.',
    load: async () => (await import('./commands/dashboard.js')).dashboardCommand,
  },
];
