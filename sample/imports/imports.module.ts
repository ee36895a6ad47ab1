import { Module } from '@nestjs/common';
import { provideJobs } from '@kinetis/nestjs-queue';
import { Mailer } from '../registrations/mailer.js';
import { ImportLine, SendImportSummary } from './import.jobs.js';
import { ImportsController } from './imports.controller.js';

@Module({
  controllers: [ImportsController],
  providers: [Mailer, ...provideJobs(ImportLine, SendImportSummary)],
})
export class ImportsModule {}
