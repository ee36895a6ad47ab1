import { defineJob, Job } from '@kinetis/nestjs-queue';

/** One member of the batch. `text` looks like "Ada,ada@example.com". */
@Job({ queue: 'imports', maxAttempts: 3 })
export class ImportLine {
  constructor(
    readonly line: number,
    readonly text: string,
  ) {}
}

/** The callback of the batch. It runs once, however the import ends. */
export class SendImportSummary extends defineJob('SendImportSummary', { queue: 'mail', maxAttempts: 5 }) {}
