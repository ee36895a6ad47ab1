import { admitMembers, Batches, recordMembers } from '../features/batches/index.js';
import { Budgets } from '../features/budgets/index.js';
import { Debouncer } from '../features/debounce/index.js';
import { DemandMeter } from '../features/demand/index.js';
import { Inbox } from '../features/inbox/index.js';
import { Keys } from '../features/keys/index.js';
import { Limits } from '../features/limits/index.js';
import { Monitoring } from '../features/monitoring/index.js';
import { linkOutbox, relayOutbox } from '../features/outbox/index.js';
import { Outputs } from '../features/output/index.js';
import { Scheduler } from '../features/schedules/index.js';
import { phasesOfSteps, Steps } from '../features/steps/index.js';
import { StoredNames } from '../features/stored-names/index.js';
import {
  confirmClaims,
  repairPurges,
  repairRemovals,
  Tracker,
  warnOfBlockedSlots,
} from '../features/tracking/index.js';
import {
  type ConnectionDirectory,
  inPhases,
  QueueConnection,
  type QueueConnectionOptions,
} from '../queue/index.js';
import type { WorkerFeature } from '../worker/index.js';

/** Every feature of a connection, with the phases of its hooks. */
export function allFeatures(connection: QueueConnection): WorkerFeature[] {
  const tracker: Tracker = new Tracker(connection, () => ({
    steps,
    batches,
    keys,
    debouncer,
    scheduleRuns: scheduler.runs,
    outputs,
  }));
  const batches: Batches = new Batches(connection, tracker, () => steps);
  const steps = new Steps(tracker, batches);
  const debouncer = new Debouncer(connection, tracker);
  const keys = new Keys(connection, tracker);
  const scheduler = new Scheduler(connection);
  const outputs = new Outputs(tracker);
  const budgets = new Budgets(connection);
  repairRemovals(tracker);
  repairPurges(tracker);
  return inPhases<WorkerFeature>([
    { limit: [new Limits(connection, budgets), budgets] },
    { measure: new Monitoring(connection) },
    { flush: outputs },
    { claim: tracker, confirm: confirmClaims(connection, tracker), observe: warnOfBlockedSlots(connection) },
    phasesOfSteps(steps),
    { admit: admitMembers(connection), report: [batches, recordMembers(connection)] },
    { turn: debouncer },
    { turn: keys },
    { observe: scheduler },
    { observe: new DemandMeter(connection) },
    { observe: relayOutbox(connection) },
    { observe: new Inbox(connection) },
    { observe: new StoredNames(connection) },
  ]);
}

export function createConnection(options: QueueConnectionOptions): QueueConnection {
  return new QueueConnection({ features: allFeatures, ...options });
}

/** Links each connection to the others, and gives it the state store and the outbox that it names. Call this after all connections were added. */
export function linkConnections(directory: ConnectionDirectory): void {
  for (const connection of directory.all()) {
    directory.linkStateStore(connection);
    linkOutbox(directory, connection);
    connection.linkTo(directory);
  }
}
