import { hasGroups, limitsOf, type QueuedJob } from '../../contract/index.js';
import { isLocked } from '../../encryption/index.js';
import { JobFailedPermanently } from '../../events/index.js';
import { orUndefined } from '../../internal/or-undefined.js';
import type { JobDefinition } from '../../jobs/index.js';
import {
  type Feature,
  type HeldDelivery,
  ignoreOutage,
  type QueueConnection,
  type Verdict,
} from '../../queue/index.js';
import { rebuild } from '../delivery/verdict.js';
import type { JobEventListener } from '../options.js';
import type { WorkerLog } from '../report/log.js';

type Failed = Extract<Verdict, { action: 'fail' }>;

/** The longest time for which an ordered group waits for `@OnJobFailed()`, from when the failure is stored. */
const HOLD_GROUP_SECONDS = 30;

/**
 * Calls a job's `@OnJobFailed()` method after a permanent failure. An error of that method is only logged. The job's ordered
 * group waits for it, because the method may pause that group, and any worker could otherwise start the next job first. So may
 * the listeners of the failure, which have run by then.
 */
export function failedJobHook(
  { backend, settings }: QueueConnection,
  listeners: readonly JobEventListener[],
  log: WorkerLog,
): Feature {
  const releaseGroup = hasGroups(backend) ? backend.releaseGroup?.bind(backend) : undefined;
  const hasListener = listeners.some(({ events }) => events.includes(JobFailedPermanently));
  const isOrdered = ({ queue, body }: QueuedJob): boolean =>
    body.group !== undefined && limitsOf(settings.limits, queue)?.perGroup?.ordered === true;
  const callHook = async (delivery: HeldDelivery, { error }: Failed): Promise<void> => {
    const { job, definition, scope, secrets } = delivery;
    if (definition === null || scope?.failed === undefined) return;
    try {
      const instance = instanceOf(delivery, definition);
      if (instance !== null) await scope.failed(instance, error);
    } catch (failure) {
      log.observerFailed(`${definition.name}.failed`, failure, job, secrets);
    }
  };
  const finish = async (delivery: HeldDelivery, verdict: Failed): Promise<void> => {
    await callHook(delivery, verdict);
    // If the server does not respond, the hold ends by itself.
    if (verdict.holdGroupSeconds !== undefined) await releaseGroup?.(delivery.job.handle).catch(ignoreOutage);
  };
  const isObserved = (delivery: HeldDelivery, verdict: Verdict): verdict is Failed =>
    verdict.action === 'fail' && (hasListener || hasHook(delivery));
  const holdGroup: Feature['afterRun'] = (delivery, verdict) =>
    isObserved(delivery, verdict) && isOrdered(delivery.job)
      ? { ...verdict, holdGroupSeconds: HOLD_GROUP_SECONDS }
      : undefined;
  return {
    ...(releaseGroup && { afterRun: holdGroup }),
    afterSettle: (delivery, verdict) =>
      isObserved(delivery, verdict) ? delivery.withinSpan(() => finish(delivery, verdict)) : undefined,
  };
}

function hasHook({ definition, scope }: HeldDelivery): boolean {
  return definition !== null && scope?.failed !== undefined;
}

/** A job can fail before it was rebuilt, as at the crash limit. If it cannot be rebuilt, there is no method to call. */
function instanceOf({ instance, job }: HeldDelivery, definition: JobDefinition): object | null {
  if (isLocked(job.args)) return null;
  return instance ?? orUndefined(() => rebuild(definition, job)) ?? null;
}
