import { defineJob } from '@kinetis/nestjs-queue';

/** One member of the batch. `text` looks like "Ada,ada@example.com". */
export class ImportLine extends defineJob<{ line: number; text: string }>('ImportLine', {
  queue: 'imports',
  maxAttempts: 3,
}) {}

/** The callback of the batch. It runs once, however the import ends. */
export class SendImportSummary extends defineJob('SendImportSummary', { queue: 'mail', maxAttempts: 5 }) {}
