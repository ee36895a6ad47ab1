import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import {
  type JobDelivery,
  JobFailedPermanently,
  type JobMiddleware,
  JobReleased,
  OnJobEvent,
} from '@kinetis/nestjs-queue';
import * as Sentry from '@sentry/nestjs';

function tagsOf(name: string, job: { id: string; queue: string; attempts: number }) {
  return { job_name: name, job_id: job.id, job_queue: job.queue, job_attempt: job.attempts };
}

@Injectable()
export class JobErrorReporter implements JobMiddleware, OnApplicationShutdown {
  /** The scope in which each error was thrown. The listener runs outside that scope. */
  private readonly scopes = new WeakMap<Error, Sentry.Scope>();

  use(delivery: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
    return Sentry.withIsolationScope(async (scope) => {
      scope.setTags(tagsOf(delivery.name, delivery));
      try {
        return await next();
      } catch (error) {
        if (error instanceof Error) this.scopes.set(error, scope);
        throw error;
      }
    });
  }

  @OnJobEvent(JobReleased, JobFailedPermanently)
  report(event: JobReleased | JobFailedPermanently): void {
    const scope = event.error instanceof Error ? this.scopes.get(event.error) : undefined;
    Sentry.withIsolationScope(scope, () => {
      Sentry.captureException(event.error, {
        level: event instanceof JobReleased ? 'warning' : 'error',
        tags: tagsOf(event.class, event),
      });
    });
  }

  async onApplicationShutdown(): Promise<void> {
    await Sentry.flush(2000);
  }
}
