import type { ImportLine } from './imports/import.jobs.js';

declare module '@kinetis/nestjs-queue' {
  interface QueueTypes {
    strictJobs: true;
    /** The `@Job()` classes that have no `handle()`. */
    otherJobs: ImportLine;
  }
}
