import { Module } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { provideJobs } from '@kinetis/nestjs-queue';
import { DraftsController } from './drafts.controller.js';
import { LanguageModel } from './language-model.js';
import { startMockModel } from './mock-model.js';
import { WriteDraft } from './write-draft.job.js';

async function createModel(config: ConfigService): Promise<LanguageModel> {
  const url = config.getOrThrow<string>('MODEL_URL');
  if (url === 'mock') return new LanguageModel({ url: await startMockModel(), key: 'none', model: 'mock' });
  return new LanguageModel({
    url,
    key: config.getOrThrow('MODEL_KEY'),
    model: config.getOrThrow('MODEL_NAME'),
  });
}

@Module({
  controllers: [DraftsController],
  providers: [
    { provide: LanguageModel, inject: [ConfigService], useFactory: createModel },
    ...provideJobs(WriteDraft),
  ],
})
export class DraftsModule {}
