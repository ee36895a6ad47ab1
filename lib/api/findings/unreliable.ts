// A server that does not work makes healthy workers look dead, hung or slow. Such findings are left out.
import { ok } from '../../contract/findings.js';
import type { QueueConnection } from '../../queue/index.js';
import type { HealthFinding } from './finding.js';
import { blocksReads, type CheckedServer, isFault } from './server.js';

/** Each has the causes, with the words that say what was left out. */
const NEED_FAST_SERVER = {
  'workers-busy': 'busy workers',
  slower: 'run times',
  'lease-lost': 'lost leases',
};
const NEED_WORKING_SERVER = {
  ...NEED_FAST_SERVER,
  hung: 'hung jobs',
  'outside-handler': 'hung jobs',
  stalled: 'stalled jobs',
  'silent-worker': 'silent workers',
  'slow-fetch': 'slow fetches',
  limit: 'limits',
  'schedule-overdue': 'late schedules',
  'schedule-blocked': 'late schedules',
  'batch-overdue': 'late batches',
};

type Unreliable = ReadonlyMap<string, string>;

export function unreliableCauses(connection: QueueConnection, servers: readonly CheckedServer[]): Unreliable {
  return new Map(servers.flatMap((server) => Object.entries(unreliableWith(connection, server))));
}

function unreliableWith({ backend }: QueueConnection, server: CheckedServer): Record<string, string> {
  const { topic, report, findings } = server;
  const isFaulty = findings.some(isFault);
  if (topic === 'outbox database') return isFaulty ? { outbox: 'the outbox' } : {};
  if (!isFaulty) return findings.some(({ cause }) => cause === 'slow-server') ? NEED_FAST_SERVER : {};
  // An unreachable store has no outdated reports to mislead us, and exact counts show that no worker holds a job.
  const countsSuffice = topic === 'state store' && report === null && backend.capabilities.exactCounts;
  return countsSuffice ? NEED_WORKING_SERVER : { 'no-worker': 'missing workers', ...NEED_WORKING_SERVER };
}

/** Whether the checks of queues and workers would only wait for a server. */
export function blocksChecks(servers: readonly CheckedServer[]): boolean {
  return servers.some((server) => server.topic !== 'outbox database' && blocksReads(server));
}

export function noteOfLeftOut(servers: readonly CheckedServer[], unreliable: Unreliable): HealthFinding[] {
  if (unreliable.size === 0) return [];
  const subjects = new Intl.ListFormat('en-GB').format(new Set(unreliable.values()));
  const message = blocksChecks(servers)
    ? 'and their workers were not checked, because each check would wait for the server'
    : `were checked in part. The server's condition would distort findings about ${subjects}, so those are left out`;
  return [{ ...ok('queues', message), cause: 'partly-checked' }];
}
