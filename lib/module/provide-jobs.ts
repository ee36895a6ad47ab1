import type { Provider } from '@nestjs/common';
import { JobDeclarationException } from '../contract/index.js';
import type { JobClass } from '../jobs/index.js';
import { jobDefinition } from '../jobs/job-definition.js';
import { listJob } from '../jobs/scope/index.js';

/**
 * Registers jobs as providers: `providers: [Mailer, ...provideJobs(SendWelcomeEmail)]`. The parameters of `handle()` and of
 * an `@OnJobFailed()` method are resolved in this module, and boot fails if one cannot be. `@JobHandler()` registers its
 * job itself. Pushing needs only the job class, but a dashboard shows the arguments only of registered jobs.
 *
 * @throws JobDeclarationException for a class that is undefined or lacks `@Job()`
 * @publicApi
 */
export function provideJobs(...classes: readonly JobClass[]): Provider[] {
  return classes.flatMap((target, index) => {
    if (target === undefined) {
      throw new JobDeclarationException(
        `provideJobs(): argument ${index + 1} is undefined, which usually means a circular import. Make sure that the ` +
          "job's file does not import this module.",
      );
    }
    const definition = jobDefinition(target);
    return [
      listJob(definition),
      ...(definition.failedMethod === null ? [] : [listJob(definition, 'failed')]),
    ];
  });
}
