// The one list of what needs attention, which `doctor` and the dashboard's overview both present.
import { problem, warning } from '../../contract/findings.js';
import {
  canDiagnose,
  parseArgument,
  type QueueCounts,
  QueueNotAdministrableException,
  settingOf,
} from '../../contract/index.js';
import { Monitoring } from '../../features/monitoring/index.js';
import { errorText, type QueueConnection, safeError } from '../../queue/index.js';
import { DIAGNOSE_OPTIONS, type DiagnoseOptions, knownQueues, monitoredFleet } from '../inspect/index.js';
import { checkBacklogs } from './backlogs.js';
import { checkFailures } from './failures.js';
import {
  checkBatches,
  checkDebounces,
  checkOutbox,
  checkSchedules,
  checkSteps,
  checkUndos,
} from './features.js';
import type { HealthFinding, Scope } from './finding.js';
import { checkInterruptions } from './interruptions.js';
import { checkStalled, checkWorkers } from './workers.js';

export type { FindingAction, FindingActionName } from './finding.js';
export { checkOutbox, type HealthFinding };

type Check = (scope: Scope) => Promise<HealthFinding[]>;

const STATE_CHECKS = [
  checkWorkers,
  checkStalled,
  checkInterruptions,
  checkSchedules,
  checkBatches,
  checkSteps,
  checkUndos,
  checkDebounces,
];

/** The dashboard passes the reads that it has cached, and shows each finding as it arrives. */
export async function findingsOf(
  connection: QueueConnection,
  options: DiagnoseOptions,
  reads: Partial<Scope> = {},
  found: HealthFinding[] = [],
): Promise<HealthFinding[]> {
  const scope = scopeOf(connection, options, reads);
  const run = async (check: Check): Promise<HealthFinding[]> => {
    const results = await check(scope).catch((error: unknown) => [unchecked(connection, error)]);
    // One outage fails many checks.
    const added = results.filter(
      ({ cause, message }) => cause !== 'unchecked' || !found.some((each) => each.message === message),
    );
    found.push(...added);
    return added;
  };
  const checks = [
    checkWrites,
    checkBacklogs,
    checkFailures,
    ...(connection.hasStateStore ? STATE_CHECKS : []),
    checkOutbox,
  ];
  const findings = (await Promise.all(checks.map(run))).flat();
  const isAnyQueueNamed = findings.some(({ topic }) => topic.startsWith('queue '));
  return findings.filter(({ topic, cause }) => topic !== 'queues' || cause !== 'checked' || !isAnyQueueNamed);
}

export async function checkWrites({
  connection: { backend },
}: Pick<Scope, 'connection'>): Promise<HealthFinding[]> {
  const findings = (canDiagnose(backend) && (await backend.checkWrites?.())) || [];
  return findings.map((each) => ({ ...each, cause: 'rejecting' }));
}

function scopeOf(connection: QueueConnection, options: DiagnoseOptions, reads: Partial<Scope>): Scope {
  const { queues: named, ...seconds } = parseArgument('findings()', DIAGNOSE_OPTIONS, options);
  const counts = once(async () => {
    const all = new Map<string, QueueCounts>();
    // One at a time, to add little load to a busy server.
    for (const queue of named ?? (await knownQueues(connection)))
      all.set(queue, await connection.counts(queue));
    return all;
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

function unchecked({ driver, backend }: QueueConnection, thrown: unknown): HealthFinding {
  if (thrown instanceof QueueNotAdministrableException) {
    const message = `were not checked, because the ${driver} backend cannot list them`;
    return {
      ...warning(
        'queues',
        message,
        `set ${settingOf(backend, 'monitoring', true)}, or name them, as in --queue=mail,default`,
      ),
      cause: 'unchecked',
    };
  }
  const { error, message } = safeError(thrown);
  return {
    ...problem(
      'queues',
      `could not be checked completely. ${message}`,
      `see ${error} in docs/reference/errors.md`,
    ),
    cause: 'unchecked',
    detail: errorText(thrown).message,
  };
}
