import { Logger } from '@nestjs/common';
import { Handle, Job, JobDelivery, JobSteps } from '@kinetis/nestjs-queue';
import { LanguageModel } from './language-model.js';

const DAY = 24 * 3_600;

@Job({ queue: 'drafts', steps: { deadlineSeconds: 7 * DAY }, maxAttempts: 4, timeoutSeconds: 300 })
export class WriteDraft {
  constructor(readonly topic: string) {}

  @Handle()
  async handle(steps: JobSteps, model: LanguageModel, delivery: JobDelivery): Promise<string> {
    const outline = await steps.run('outline', () =>
      model.complete(`Outline an article about ${this.topic}.`, delivery),
    );
    const draft = await steps.run('draft', () => model.complete(`Write the article:\n${outline}`, delivery));

    await steps.run('question', () => delivery.write('Publish this draft?'));
    const review = await steps.waitFor<boolean>('review', { timeoutSeconds: 3 * DAY });
    if (review === null) return 'expired';
    if (!review.data) return 'rejected';

    await steps.run('publish', () => Logger.log(`Publishing ${draft.length} characters`));
    return 'published';
  }
}
