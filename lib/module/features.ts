import { admitMembers, Batches, recordMembers } from '../features/batches/index.js';
import { Debouncer } from '../features/debounce/index.js';
import { DemandMeter } from '../features/demand/index.js';
import { Keys } from '../features/keys/index.js';
import { Limits } from '../features/limits/index.js';
import { Monitoring } from '../features/monitoring/index.js';
import { linkOutbox, relayOutbox } from '../features/outbox/index.js';
import { Scheduler } from '../features/schedules/index.js';
import { admitSteps, runSteps, Steps } from '../features/steps/index.js';
import { confirmClaims, Tracker, warnOfBlockedSlots } from '../features/tracking/index.js';
import { type ConnectionDirectory, QueueConnection, type QueueConnectionOptions } from '../queue/index.js';
import type { WorkerFeature } from '../worker/index.js';

/** Every feature of a connection, in the order of their hooks. */
export function allFeatures(connection: QueueConnection): WorkerFeature[] {
  const tracker = new Tracker(connection);
  const batches = new Batches(connection, tracker);
  const steps = new Steps(tracker, batches);
  return [
    // A job that waits for a limit is not running yet, so it takes no claim.
    new Limits(connection),
    // A run time ends before the writes of the later features.
    new Monitoring(connection),
    admitSteps(steps),
    // Tracking has the last word on the outcome of a member, so it comes between the two halves of batches.
    admitMembers(connection),
    tracker,
    runSteps(steps),
    batches,
    recordMembers(connection),
    // A debounced or keyed job holds its claim before it looks at those of the others, so two can never both start.
    new Debouncer(connection, tracker),
    new Keys(connection, tracker),
    confirmClaims(connection, tracker),
    // The record of a parked job is its only copy, so it ends after the other features have recorded that end.
    steps,
    new Scheduler(connection),
    new DemandMeter(connection),
    relayOutbox(connection),
    warnOfBlockedSlots(connection),
  ];
}

export function createConnection(options: QueueConnectionOptions): QueueConnection {
  return new QueueConnection({ features: allFeatures, ...options });
}

/** Gives each connection the state store and the outbox that it names. Call this after all connections were added. */
export function linkConnections(directory: ConnectionDirectory): void {
  for (const connection of directory.all()) {
    directory.linkStateStore(connection);
    linkOutbox(directory, connection);
  }
}
