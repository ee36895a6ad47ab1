// Asks whether the servers of a connection work. Every other check depends on the result.
import { ok, problem, warning } from '../../contract/findings.js';
import {
  canDiagnose,
  type Finding,
  ping,
  type ProbeResult,
  type QueueBackend,
  QueueException,
  type ServerReport,
  type ServerUse,
} from '../../contract/index.js';
import { hasFailed, isSlow, timed } from '../../contract/request-timing.js';
import { outboxOf } from '../../features/outbox/index.js';
import { DeadlineExceeded, within } from '../../internal/deadline.js';
import { formatAge, formatMs, formatShare } from '../../internal/format.js';
import { errorText, type QueueConnection, safeError } from '../../queue/index.js';
import type { HealthFinding } from './finding.js';

/** Each request has a shorter deadline. This one leaves time to measure a slow server. */
const SERVER_TIMEOUT_MS = 15_000;
const OLD_TRANSACTION_SECONDS = 300;
/** A push needs several times the size of its job, so large ones are rejected well before the limit. */
const NEARLY_FULL = 0.85;
const CHECK_LOAD = "check the server's load, the network, and any proxy or pooler in between";

/** One server, with the part that it plays for the connection. */
export interface CheckedServer {
  readonly topic: 'server' | 'state store' | 'outbox database';
  /** Null if the probe threw, as it does for an unreachable server. */
  readonly report: ServerReport | null;
  readonly findings: readonly HealthFinding[];
}

interface Report extends ServerReport {
  /** From a backend that has `checkWrites()`. */
  readonly rejections?: readonly Finding[] | undefined;
}

const inFlight = new WeakMap<QueueConnection, Promise<CheckedServer[]>>();

/** Never rejects. Concurrent callers share one probe. `queue` is for a server on which every request needs one. */
export function checkServers(connection: QueueConnection, queue?: string): Promise<CheckedServer[]> {
  return inFlight.getOrInsertComputed(connection, () =>
    probeAll(connection, queue).finally(() => inFlight.delete(connection)),
  );
}

/** Whether a server's finding means that workers cannot fetch jobs, ack them or report. */
export function isFault({ level }: HealthFinding): boolean {
  return level === 'problem';
}

/** Whether more reads would only wait. On Redis, paused writes also hold up the scripts that read. */
export function blocksReads({ report }: CheckedServer): boolean {
  return report?.read.status === 'locked' || [report?.read.status, report?.write?.status].includes('timeout');
}

/** The finding for a check that threw. */
export function unchecked(topic: string, text: string, thrown: unknown): HealthFinding {
  const { error, message } = safeError(thrown);
  const isTimeout = thrown instanceof DeadlineExceeded;
  // Only the codes of this package have an entry in the reference.
  const lookUp =
    thrown instanceof QueueException
      ? `see ${error} in docs/reference/errors.md`
      : `fix the cause of the error (${error})`;
  const fix = isTimeout ? CHECK_LOAD : lookUp;
  return {
    ...problem(topic, `${text}. ${message}`, fix),
    cause: 'unchecked',
    ...(!isTimeout && { detail: errorText(thrown).message }),
  };
}

async function probeAll(connection: QueueConnection, queue: string | undefined): Promise<CheckedServer[]> {
  const { backend, stateBackend } = connection;
  const outbox = outboxOf(connection);
  const holdsState = stateBackend === backend && canDiagnose(backend) && backend.checkServer !== undefined;
  const checks = [check('server', probe(backend, { holdsJobs: true, holdsState, queue }))];
  if (stateBackend !== null && !holdsState) {
    const read = () => connection.state('findings()').store.list('probe', 'probe', { limit: 1 });
    checks.push(check('state store', probe(stateBackend, { holdsJobs: false, holdsState: true }, read)));
  }
  if (outbox !== null)
    checks.push(check('outbox database', probe(outbox.backend, { holdsJobs: true, holdsState: false })));
  return (await Promise.all(checks)).map(withoutSharedTransaction);
}

/** One database often holds both the state and the outbox. */
function withoutSharedTransaction(server: CheckedServer, index: number, all: CheckedServer[]): CheckedServer {
  const ownerIn = ({ report }: CheckedServer): string | undefined => report?.oldestTransaction?.owner;
  if (all.findIndex((each) => ownerIn(each) === ownerIn(server)) === index) return server;
  return { ...server, findings: server.findings.filter(({ cause }) => cause !== 'old-transaction') };
}

async function probe(
  backend: QueueBackend,
  use: ServerUse,
  readOnce = (): Promise<unknown> => (use.queue ? backend.count(use.queue) : ping(backend)),
): Promise<Report> {
  const diagnosing = canDiagnose(backend) ? backend : undefined;
  const report: ServerReport = (await diagnosing?.checkServer?.(use)) ?? { read: await timed(readOnce) };
  const { read, write } = report;
  if (read.status === 'rejecting' && read.only === 'new-connections') {
    const pooled = await timed(readOnce).catch(() => null);
    return pooled?.status === 'ok' ? { read: pooled, write: read } : { read: { ...read, only: undefined } };
  }
  if (hasFailed(read) || (write && hasFailed(write))) return report;
  const rejections = await diagnosing?.checkWrites?.();
  if (write || rejections || !backend.capabilities.durable) return { ...report, rejections };
  return {
    ...report,
    write: { status: 'skipped', reason: `the ${backend.driver} backend has no such check` },
  };
}

async function check(topic: CheckedServer['topic'], probing: Promise<Report>): Promise<CheckedServer> {
  try {
    const report = await within(SERVER_TIMEOUT_MS, probing);
    return { topic, report, findings: findingsIn(topic, report) };
  } catch (error) {
    const report = error instanceof DeadlineExceeded ? ({ read: { status: 'timeout' } } as const) : null;
    return { topic, report, findings: [unchecked(topic, 'could not be checked', error)] };
  }
}

function findingsIn(topic: string, report: Report): HealthFinding[] {
  const { read, write, lock, oldestTransaction: oldest, memoryShare = 0, rejections = [] } = report;
  const findings = [
    ...timingOf(topic, report),
    ...failureOf(topic, 'reads', read),
    ...failureOf(topic, 'writes', write),
    ...rejections.map((each) => ({ ...each, ...(topic !== 'server' && { topic }), cause: 'rejecting' })),
  ];
  if (report.areLocksUnchecked)
    findings.push({
      ...ok('row locks', `on the ${topic} could not be read`),
      cause: 'partly-checked',
    });
  if (memoryShare >= NEARLY_FULL && !findings.some(isFault)) {
    const message = `uses ${formatShare(memoryShare)} of its \`maxmemory\`. Pushes that do not fit are rejected, or evict other data`;
    const fix = 'raise `maxmemory`, or delete data, such as failed jobs or the history of tracked jobs';
    findings.push({ ...warning(topic, message, fix), cause: 'rejecting' });
  }
  if (lock) findings.push({ ...warning(topic, lock.message, lock.mend), cause: 'locked' });
  const isLocked = findings.some(({ cause }) => cause === 'locked');
  if (oldest && (oldest.seconds >= OLD_TRANSACTION_SECONDS || oldest.waiters) && !isLocked) {
    const blocking = oldest.waiters
      ? `. It blocks other connections, of which ${oldest.waiters} ${oldest.waiters === 1 ? 'is' : 'are'} waiting for a lock`
      : '';
    const message = `has a transaction that has been open for ${formatAge(oldest.seconds)}, in ${oldest.owner}${blocking}`;
    const fix = `end it if it was left open by mistake${blocking ? '' : ', because it can keep the server from removing deleted rows'}`;
    findings.push({ ...warning(topic, message, fix), cause: 'old-transaction' });
  }
  return findings;
}

function timingOf(topic: string, { read, write, memoryShare = 1, note }: ServerReport): HealthFinding[] {
  const times = Object.entries({ read, write }).flatMap(([name, result]) =>
    result?.status === 'ok' ? `to a ${name} in ${formatMs(result.ms)}` : [],
  );
  if (times.length === 0) return [];
  const sentences = [
    `responded ${times.join(', and ')}`,
    memoryShare < NEARLY_FULL && `It uses ${formatShare(memoryShare)} of its \`maxmemory\``,
    note,
  ];
  const message = sentences.filter(Boolean).join('. ');
  if (isSlow(read) || (write && isSlow(write)))
    return [{ ...warning(topic, `is slow. It ${message}`, CHECK_LOAD), cause: 'slow-server' }];
  return [{ ...ok(topic, message), cause: 'checked' }];
}

function failureOf(topic: string, requests: string, result: ProbeResult | undefined): HealthFinding[] {
  switch (result?.status) {
    case 'skipped':
      return [
        {
          ...ok(requests, `on the ${topic} were not checked, because ${result.reason}`),
          cause: 'partly-checked',
        },
      ];
    case 'timeout':
      return [
        {
          ...problem(topic, `did not respond to ${requests} in time`, result.mend ?? CHECK_LOAD),
          cause: 'unchecked',
        },
      ];
    case 'rejecting':
    case 'locked':
      return [
        { ...(result.only ? warning : problem)(topic, result.message, result.mend), cause: result.status },
      ];
    default:
      return [];
  }
}
