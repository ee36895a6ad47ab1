import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import {
  JobDeferred,
  JobFailedPermanently,
  type JobClass,
  type JobEvent,
  JobReconstructionException,
  JobReleased,
  KinetisQueueModule,
  OnJobEvent,
  provideJobs,
  runWorker,
} from '@kinetis/nestjs-queue';
import { fixtureConnection, fixtureHistory } from './fixture-environment.js';
import { History } from './history.js';

/** Records each deferred job, with the reason that the deployed version gave. */
@Injectable()
class DeployOutcomes {
  constructor(private readonly history: History) {}

  @OnJobEvent(JobDeferred, JobReleased, JobFailedPermanently)
  record(event: JobEvent): void {
    const error: unknown = 'error' in event ? event.error : null;
    this.history.write(event.constructor.name, {
      id: event.id,
      attempt: event.attempts,
      reason: error instanceof JobReconstructionException ? error.reason : null,
    });
  }
}

/** Runs the worker of one application version. The versions differ only in their jobs. */
export async function runDeployedWorker(jobs: readonly JobClass[]): Promise<void> {
  @Module({ providers: [fixtureHistory, DeployOutcomes, ...provideJobs(...jobs)] })
  class JobsModule {}

  @Module({
    imports: [JobsModule, KinetisQueueModule.forRoot({ connections: { default: fixtureConnection() } })],
  })
  class AppModule {}

  await runWorker(AppModule);
}
