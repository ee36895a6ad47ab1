// A server that does not work makes healthy workers look dead, hung or slow. Such findings are left out.
import { ok } from '../../contract/findings.js';
import type { QueueConnection } from '../../queue/index.js';
import type { JobExplanation, QueueFinding } from '../inspect/index.js';
import type { HealthFinding } from './finding.js';
import { blocksReads, type CheckedServer, checkServers, isFault } from './server.js';

/** The causes that each condition of a server would distort. */
const NEED_FAST_SERVER = ['workers-busy', 'slow-connection', 'slower', 'lease-lost'];
const NEED_UNLOCKED_ROWS = [...NEED_FAST_SERVER, 'hung', 'outside-handler', 'slow-fetch'];
const NEED_WORKING_SERVER = [
  ...NEED_UNLOCKED_ROWS,
  'stalled',
  'silent-worker',
  'limit',
  'schedule-overdue',
  'schedule-blocked',
  'batch-overdue',
  'batch-stalled',
];

/** For this long, a loop of `explain()` calls or health checks shares one probe. */
const REUSE_MS = 5_000;
const recent = new WeakMap<QueueConnection, { findings: HealthFinding[]; until: number }>();

type Unreliable = ReadonlySet<string>;

export function unreliableCauses(connection: QueueConnection, servers: readonly CheckedServer[]): Unreliable {
  return new Set(servers.flatMap((server) => unreliableWith(connection, server)));
}

function unreliableWith({ backend }: QueueConnection, server: CheckedServer): string[] {
  const { topic, report, findings } = server;
  const isFaulty = findings.some(isFault);
  if (topic === 'outbox database') return isFaulty || report?.lock ? ['outbox'] : [];
  if (!isFaulty && report?.lock) return NEED_UNLOCKED_ROWS;
  if (!isFaulty) return findings.some(({ cause }) => cause === 'slow-server') ? NEED_FAST_SERVER : [];
  // An unreachable store has no outdated reports to mislead us, and exact counts show that no worker holds a job.
  const countsSuffice = topic === 'state store' && report === null && backend.capabilities.exactCounts;
  return countsSuffice ? NEED_WORKING_SERVER : ['no-worker', ...NEED_WORKING_SERVER];
}

/** Whether the checks of queues and workers would only wait for a server. */
export function blocksChecks(servers: readonly CheckedServer[]): boolean {
  return servers.some((server) => server.topic !== 'outbox database' && blocksReads(server));
}

export function noteOfLeftOut(servers: readonly CheckedServer[], unreliable: Unreliable): HealthFinding[] {
  if (unreliable.size === 0) return [];
  const message = blocksChecks(servers)
    ? 'and their workers were not checked, because each check would wait for the server'
    : 'were checked only in part, because a server needs attention first';
  return [{ ...ok('queues', message), cause: 'partly-checked' }];
}

/** Returns the fault of a server that keeps live workers from fetching or reporting, if there is one. */
export async function faultBehindWorkers(
  connection: QueueConnection,
  queue?: string,
): Promise<HealthFinding | undefined> {
  return (await recentFindings(connection, queue)).find(isFault);
}

async function recentFindings(connection: QueueConnection, queue?: string): Promise<HealthFinding[]> {
  const last = recent.get(connection);
  if (last && performance.now() < last.until) return last.findings;
  const servers = await checkServers(connection, queue);
  const findings = servers.flatMap((server) => (server.topic === 'outbox database' ? [] : server.findings));
  recent.set(connection, { findings, until: performance.now() + REUSE_MS });
  return findings;
}

/** It leaves out the sentences that describe other connections, which not every reader may see. */
export function describeFault({ topic, message }: HealthFinding): string {
  return `The ${topic} ${message.split('. ')[0]}`;
}

/** Replaces the reasons that blame a missing worker, if a server is at fault. */
export async function checkedExplanation(
  connection: QueueConnection,
  found: JobExplanation,
): Promise<JobExplanation> {
  const { job } = found;
  const others = job?.reasons.filter(({ code }) => code !== 'no-worker' && code !== 'stalled') ?? [];
  if (job === null || others.length === job.reasons.length) return found;
  const fault = await faultBehindWorkers(connection, job.queue);
  if (fault === undefined) return found;
  return {
    ...found,
    job: { ...job, reasons: [{ code: 'server', message: `${describeFault(fault)}.` }, ...others] },
  };
}

/** Replaces the causes that blame the workers, if a server is at fault. */
export async function checkedBacklogs(
  connection: QueueConnection,
  backlogs: QueueFinding[],
): Promise<QueueFinding[]> {
  const blamesWorkers = ({ cause }: QueueFinding): boolean => cause !== 'paused' && cause !== 'limit';
  if (!backlogs.some(blamesWorkers)) return backlogs;
  const findings = await recentFindings(connection, backlogs[0]?.queue);
  const fault = findings.find(isFault) ?? findings.find(({ cause }) => cause === 'locked');
  if (!fault) return backlogs;
  return backlogs.map((backlog) => {
    // A lock on some rows must not hide a missing worker, although it can have the same effect.
    if (!isFault(fault) && backlog.cause === 'no-worker')
      return { ...backlog, mend: `first check the lock in the database. Otherwise, ${backlog.mend}` };
    const { action: _, ...finding } = backlog;
    const message = `has ready jobs that wait. ${describeFault(fault)}`;
    return blamesWorkers(backlog) ? { ...finding, cause: 'server', message, mend: fault.mend } : backlog;
  });
}
