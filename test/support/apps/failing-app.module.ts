import { Injectable, Module } from '@nestjs/common';
import {
  JobFailedPermanently,
  JobReleased,
  JobSucceeded,
  KinetisQueueModule,
  OnJobEvent,
  provideJobs,
} from '@kinetis/nestjs-queue';
import { Deaf, killAfterAck, Step } from './failing.jobs.js';
import { History } from './history.js';
import { fixtureConnection, fixtureHistory } from './fixture-environment.js';

/** Writes each outcome to the history, and ends the process where a job asked for that. */
@Injectable()
class FailingOutcomes {
  constructor(private readonly history: History) {}

  @OnJobEvent(JobSucceeded, JobReleased, JobFailedPermanently)
  record(event: JobSucceeded | JobReleased | JobFailedPermanently): void {
    this.history.write(event.constructor.name, { id: event.id, attempt: event.attempts });
    if (event instanceof JobSucceeded && killAfterAck.has(event.id)) process.kill(process.pid, 'SIGKILL');
  }
}

@Module({ providers: [fixtureHistory, FailingOutcomes, ...provideJobs(Step, Deaf)] })
class FailingModule {}

@Module({
  imports: [FailingModule, KinetisQueueModule.forRoot({ connections: { default: fixtureConnection() } })],
})
export class FailingAppModule {}
