import type { Provider } from '@nestjs/common';
import { JobDeclarationException } from '../contract/index.js';
import { jobDefinition } from '../jobs/job-definition.js';
import type { JobClass } from '../jobs/index.js';
import { listFailedMethod, listJob } from '../jobs/scope/index.js';

/**
 * Registers jobs as providers: `providers: [Mailer, ...provideJobs(SendWelcomeEmail)]`. The parameters of `handle()` and of
 * an `@OnJobFailed()` method are resolved in this module, and boot fails if one cannot be. Only a worker needs this.
 * Pushing needs only the job class.
 *
 * @throws JobDeclarationException for a class that is undefined or lacks `@Job()`
 * @publicApi
 */
export function provideJobs(...classes: readonly JobClass[]): Provider[] {
  return classes.flatMap((target, index) => {
    if (target === undefined) {
      throw new JobDeclarationException(
        `provideJobs: expected a job class as argument ${index + 1}, came undefined, as in a circular import. Import ` +
          "the job's file in one direction only.",
      );
    }
    const definition = jobDefinition(target);
    return [listJob(definition), ...listFailedMethod(definition)];
  });
}
