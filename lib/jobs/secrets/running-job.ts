// Which job has started the code that is running. A handler can read another job's result through any provider.
import type { QueuedJob } from '../../contract/index.js';
import { currentOwners } from '../../internal/clean-context.js';
import type { Secrets } from './secrets.js';

/** One of the owners of an async context. It does not keep the rest of its delivery alive. */
export interface JobOwner {
  readonly job: QueuedJob;
  readonly secrets: Secrets;
  /** A timer or a socket that the job has opened keeps its context, and may work for anyone by now. */
  hasEnded?: boolean;
}

/** For a chunk it is the first job. They all have one class, and share their secrets. */
export function runningJob(): JobOwner | undefined {
  const owner = currentOwners()[0] as JobOwner | undefined;
  return owner?.hasEnded ? undefined : owner;
}
