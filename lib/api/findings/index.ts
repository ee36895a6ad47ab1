// The one list of what needs attention, which `doctor` and the dashboard's overview both present.
import { ok, warning } from '../../contract/findings.js';
import { parseArgument, type QueueCounts, QueueNotAdministrableException } from '../../contract/index.js';
import { Monitoring } from '../../features/monitoring/index.js';
import { within } from '../../internal/deadline.js';
import { type QueueConnection, readEach, safeError } from '../../queue/index.js';
import {
  DIAGNOSE_OPTIONS,
  type DiagnoseOptions,
  howToRecordQueues,
  knownQueues,
  monitoredFleet,
} from '../inspect/index.js';
import { checkBacklogs } from './backlogs.js';
import { checkFailures } from './failures/index.js';
import {
  checkBatches,
  checkDebounces,
  checkOutbox,
  checkSchedules,
  checkSteps,
  checkUndos,
} from './features.js';
import type { HealthFinding, Scope } from './finding.js';
import { checkInbox } from './inbox.js';
import { checkInterruptions } from './interruptions.js';
import { checkInterventions } from './interventions.js';
import { type Found, withoutRepeats } from './repeats.js';
import { checkFailedPiles, checkHistories } from './retention.js';
import { blocksReads, type CheckedServer, checkServers, isFault, unchecked } from './server.js';
import { checkSharedNames, checkStoredName } from './shared-names.js';
import { blocksChecks, noteOfLeftOut, unreliableCauses } from './unreliable.js';
import { checkWorkers } from './workers.js';

export type { FindingAction, FindingActionName } from './finding.js';
export { checkedBacklogs, checkedExplanation, describeFault, faultBehindWorkers } from './unreliable.js';
export {
  blocksChecks,
  type CheckedServer,
  checkInbox,
  checkOutbox,
  checkServers,
  isFault,
  unchecked,
  type HealthFinding,
};

type Check = (scope: Scope) => Promise<Found[]>;

/** Each check has the words that name it if it fails. */
const QUEUE_CHECKS: Record<string, Check> = {
  backlogs: checkBacklogs,
  'pauses and overrides': checkInterventions,
  failures: checkFailures,
  'piles of failed jobs': checkFailedPiles,
};
const STATE_CHECKS: Record<string, Check> = {
  workers: checkWorkers,
  'interrupted jobs': checkInterruptions,
  schedules: checkSchedules,
  'shared names': checkSharedNames,
  batches: checkBatches,
  'parked jobs': checkSteps,
  'unfinished undos': checkUndos,
  'debounced jobs': checkDebounces,
  histories: checkHistories,
};

/** How long a check may take, apart from the time for which it watches the queues. */
const CHECK_TIMEOUT_MS = 20_000;

/** The dashboard and `doctor` pass the reads that they have made. The dashboard shows each finding as it arrives. */
export async function findingsOf(
  connection: QueueConnection,
  options: DiagnoseOptions,
  reads: Partial<Scope> & { readonly servers?: readonly CheckedServer[] } = {},
  found: HealthFinding[] = [],
): Promise<HealthFinding[]> {
  const scope = scopeOf(connection, options, reads);
  const servers = reads.servers ?? (await checkServers(connection, scope.named?.[0]));
  const unreliable = unreliableCauses(connection, servers);
  const ofServers = [...servers.flatMap(({ findings }) => findings), ...noteOfLeftOut(servers, unreliable)];
  found.push(...ofServers);

  const errors = new Map<string, unknown>();
  const checks = Object.entries(checksFor(connection, servers));
  const results = checks.map((): Found[] => []);
  const run = async ([name, check]: [string, Check], index: number): Promise<void> => {
    try {
      const all = await within(CHECK_TIMEOUT_MS + scope.observeSeconds * 1_000, check(scope));
      results[index] = all.filter(({ cause }) => !unreliable.has(cause));
      found.splice(ofServers.length, Infinity, ...withoutRepeats(results.flat()));
    } catch (error) {
      errors.set(name, error);
    }
  };
  await Promise.all(checks.map(run));
  const findings = [...found, ...failedChecks(connection, errors, servers)];

  const isAnyQueueNamed = findings.some(({ topic }) => topic.startsWith('queue '));
  const areQueuesFine = !isAnyQueueNamed && unreliable.size === 0 && errors.size === 0;
  return findings.filter(({ topic, cause }) => topic !== 'queues' || cause !== 'checked' || areQueuesFine);
}

/** A check that would only wait is not started, because each attempt would tie up another connection. */
function checksFor(connection: QueueConnection, servers: readonly CheckedServer[]): Record<string, Check> {
  const isOutboxBlocked = servers.some((server) => server.topic === 'outbox database' && blocksReads(server));
  const outboxChecks = isOutboxBlocked ? {} : { 'jobs in the outbox': checkOutbox };
  const nameChecks = isOutboxBlocked ? {} : { 'clashes of stored names': checkStoredName };
  const isInboxBlocked = connection.settings.outbox === undefined ? blocksChecks(servers) : isOutboxBlocked;
  const inboxChecks = isInboxBlocked ? {} : { 'rows in the inbox': checkInbox };
  if (blocksChecks(servers)) return { ...outboxChecks, ...inboxChecks };
  const stateChecks = connection.hasStateStore ? STATE_CHECKS : {};
  return { ...QUEUE_CHECKS, ...stateChecks, ...nameChecks, ...outboxChecks, ...inboxChecks };
}

function scopeOf(connection: QueueConnection, options: DiagnoseOptions, reads: Partial<Scope>): Scope {
  const { queues: named, ...seconds } = parseArgument('findings()', DIAGNOSE_OPTIONS, options);
  const counts = once(async () => {
    const entryOf = async (queue: string): Promise<[string, QueueCounts]> => [
      queue,
      await connection.counts(queue),
    ];
    return new Map(await readEach(connection, named ?? (await knownQueues(connection)), entryOf));
  });
  const lastHour = once(async () => connection.feature(Monitoring).histories([...(await counts()).keys()]));
  const fleet = reads.fleet ?? once(() => monitoredFleet(connection));
  const activity = once(async () =>
    connection
      .feature(Monitoring)
      .activities((await fleet()) ? [...(await (reads.counts ?? counts)()).keys()] : []),
  );
  return { connection, named, ...seconds, counts, lastHour, fleet, activity, ...reads };
}

function once<Value>(load: () => Promise<Value>): () => Promise<Value> {
  let result: Promise<Value> | undefined;
  return () => (result ??= load());
}

/** One outage fails many checks, so those with the same error share a finding. */
function failedChecks(
  connection: QueueConnection,
  errors: ReadonlyMap<string, unknown>,
  servers: readonly CheckedServer[],
): HealthFinding[] {
  const byCode = new Map<string, { error: unknown; names: string[] }>();
  for (const [name, error] of errors) {
    const code = safeError(error).error;
    byCode.set(code, { error, names: [...(byCode.get(code)?.names ?? []), name] });
  }
  const isOutageListed = servers.some(({ report }) => report === null);
  return [...byCode.values()].map(({ error, names }) => {
    if (error instanceof QueueNotAdministrableException) return unlisted(connection);
    const text = `could not be checked for ${new Intl.ListFormat('en-GB').format(names.sort())}`;
    if (isOutageListed) return { ...ok('queues', text), cause: 'partly-checked' };
    return unchecked('queues', text, error);
  });
}

function unlisted(connection: QueueConnection): HealthFinding {
  const message = `were not checked, because the ${connection.driver} backend cannot list them`;
  const fix = `${howToRecordQueues(connection)}, or name them, as in --queue=mail,default`;
  return { ...warning('queues', message, fix), cause: 'unchecked' };
}
