import { isLocked } from '../../encryption/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { JobDefinition } from '../../jobs/index.js';
import type { Feature, HeldDelivery } from '../../queue/index.js';
import { rebuild } from '../delivery/verdict.js';
import type { WorkerLog } from '../report/log.js';

/** Calls a job's `@OnJobFailed()` method after a permanent failure. An error of that method is only logged. */
export function failedJobHook(log: WorkerLog): Feature {
  const call = async (delivery: HeldDelivery, definition: JobDefinition, error: unknown): Promise<void> => {
    const { job, scope, secrets } = delivery;
    try {
      const instance = instanceOf(delivery, definition);
      if (instance !== null) await scope?.failed?.(instance, error);
    } catch (failure) {
      log.observerFailed(`${definition.name}.failed`, failure, job, secrets);
    }
  };
  return {
    afterSettle(delivery, verdict) {
      const { definition } = delivery;
      if (verdict.action !== 'fail' || definition === null || !delivery.scope?.failed) return undefined;
      return delivery.withinSpan(() => call(delivery, definition, verdict.error));
    },
  };
}

/** A job can fail before it was rebuilt, as at the crash limit. If it cannot be rebuilt, there is no method to call. */
function instanceOf({ instance, job }: HeldDelivery, definition: JobDefinition): object | null {
  if (isLocked(job.args)) return null;
  return instance ?? orUndefined(() => rebuild(definition, job)) ?? null;
}
