import { Module } from '@nestjs/common';
import { provideJobs } from '@kinetis/nestjs-queue';
import { DuplicateFinder } from './duplicate-finder.js';
import { DuplicatesController } from './duplicates.controller.js';
import { FindDuplicates } from './find-duplicates.job.js';

@Module({
  controllers: [DuplicatesController],
  providers: [DuplicateFinder, ...provideJobs(FindDuplicates)],
})
export class DuplicatesModule {}
