import { Module } from '@nestjs/common';
import { provideJobs } from '@kinetis/nestjs-queue';
import { readSettings } from '../settings.js';
import { DraftsController } from './drafts.controller.js';
import { LanguageModel } from './language-model.js';
import { startMockModel } from './mock-model.js';
import { WriteDraft } from './write-draft.job.js';

async function createModel(): Promise<LanguageModel> {
  const url = readSettings().modelUrl ?? (await startMockModel());
  return new LanguageModel({ url, key: 'none', model: 'mock' });
}

/** docs/recipes/language-models.md shows and explains the other files of this folder. */
@Module({
  controllers: [DraftsController],
  providers: [{ provide: LanguageModel, useFactory: createModel }, ...provideJobs(WriteDraft)],
})
export class DraftsModule {}
