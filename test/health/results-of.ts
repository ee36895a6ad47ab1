import * as terminus from '@nestjs/terminus';
import type { QueueHealthIndicator } from '../../lib/health.js';

function resultIn(error: { isHealthCheckError?: boolean; causes?: unknown }): unknown {
  if (error.isHealthCheckError !== true) throw error;
  return error.causes;
}

/** With Terminus 10, a check that is down throws its result. This returns it, so that the tests run on every version. */
export function resultsOf(health: QueueHealthIndicator): QueueHealthIndicator {
  if ('HealthIndicatorService' in terminus) return health;
  return {
    connectionCheck: (key, options) => health.connectionCheck(key, options).catch(resultIn),
    backlogCheck: (key, options) => health.backlogCheck(key, options).catch(resultIn),
    outboxCheck: (key, options) => health.outboxCheck(key, options).catch(resultIn),
    liveWorkersCheck: (key, options) => health.liveWorkersCheck(key, options).catch(resultIn),
    workerCheck(key) {
      try {
        return health.workerCheck(key);
      } catch (error) {
        return resultIn(error);
      }
    },
  } as QueueHealthIndicator;
}
