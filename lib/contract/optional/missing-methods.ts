// Checks that a custom backend has the methods that its capabilities declare.
import type { QueueBackend } from '../queue-backend.js';
import { canBrowse } from './browsing.js';
import { canConsume } from './consuming.js';
import { keepsFailedJobs } from './failed-jobs.js';
import { canListQueues, canPause, isClearing } from './queue-controls.js';

const REQUIRED_METHODS = ['connect', 'store', 'reserve', 'waitForWork', 'settle', 'count', 'close'];

const OPTIONAL_METHODS = [
  ['clear', isClearing, ['clear']],
  ['listQueues', canListQueues, ['queues']],
  ['pause', canPause, ['pauseQueue', 'resumeQueue']],
  ['pushDelivery', canConsume, ['consume']],
  ['browse', canBrowse, ['listJobs', 'findJob', 'removeJob', 'promoteJob']],
  [
    'failedJobs',
    keepsFailedJobs,
    ['listFailed', 'findFailed', 'retryFailed', 'retryAllFailed', 'forgetFailed', 'flushFailed'],
  ],
] as const;

/** Lists the methods that a backend lacks, such as "clear() for the capability clear". */
export function missingMethods(backend: QueueBackend): readonly string[] {
  const isMissing = (method: string): boolean => typeof Reflect.get(backend, method) !== 'function';
  return [
    ...REQUIRED_METHODS.filter(isMissing).map((method) => `${method}()`),
    ...OPTIONAL_METHODS.filter(([, isDeclared]) => isDeclared(backend)).flatMap(([capability, , methods]) =>
      methods.filter(isMissing).map((method) => `${method}() for the capability ${capability}`),
    ),
  ];
}
