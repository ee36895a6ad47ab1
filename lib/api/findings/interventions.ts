// Names every pause and override of a queue that is in force: as a note, or as a warning once it holds jobs back.
import { ok, warning } from '../../contract/findings.js';
import {
  type ActiveOverride,
  type Finding,
  interventionReaderOf,
  type LimitStatus,
  MAX_PAUSED_GROUPS,
  type Pause,
  type QueueCounts,
} from '../../contract/index.js';
import { describeOverride, Limits, pauseAge } from '../../features/limits/index.js';
import { formatCount, formatJobs } from '../../internal/format.js';
import { type QueueConnection, readEach } from '../../queue/index.js';
import {
  groupLabels,
  limitCause,
  type LimitFacts,
  OVERRIDE_KEY,
  pauseKey,
  queuePauseFinding,
  type ReachedLimit,
} from '../inspect/index.js';
import { aboutJobs, linkTo, type Scope, withAction } from './finding.js';
import { eventIn, type Found } from './repeats.js';

/** The other paused groups of a queue share one finding. */
const NAMED_GROUPS = 10;
const BRIEF_MS = 60_000;

interface QueueFacts extends LimitFacts {
  readonly connection: QueueConnection;
  readonly queue: string;
  readonly counts: QueueCounts;
  readonly status: LimitStatus;
}

type GroupFinding = Omit<Found, 'cause'>;
type GroupPause = Pause & { readonly group: string };

export async function checkInterventions(scope: Scope): Promise<Found[]> {
  const queues = await queuesToRead(scope);
  return (await readEach(scope.connection, queues, (queue) => findingsOfQueue(scope, queue))).flat();
}

async function queuesToRead({
  connection: { backend, settings },
  named,
  counts,
}: Scope): Promise<readonly string[]> {
  if (named) return named;
  const reader = interventionReaderOf(backend);
  if (reader) return reader.queues();
  return [...new Set([...(await counts()).keys(), ...Object.keys(settings.limits)])];
}

async function findingsOfQueue(scope: Scope, queue: string): Promise<Found[]> {
  const { connection } = scope;
  const interventions = await connection.feature(Limits).interventions(queue);
  const { pauses, override } = interventions;
  if (pauses.length === 0 && override === null) return [];
  const counts = (await scope.counts()).get(queue) ?? (await connection.counts(queue));
  const state = counts.ready === 0 && counts.delayed ? 'delayed' : 'ready';
  const findings = pauses
    .filter(({ group }) => group === null)
    .map((pause): Found => ({
      ...queuePauseFinding(connection, queue, counts, pause),
      ...aboutJobs(connection, pause.until ? 'timed-pause' : 'paused', queue, state),
      ...(isBrief(pause) && { level: 'ok' }),
      coveredBy: [eventIn(queue, pauseKey(pause, String))],
    }));
  const ofGroups = pauses.filter((pause): pause is GroupPause => pause.group !== null);
  if (ofGroups.length === 0 && override === null) return findings;

  const status = await connection.feature(Limits).status(queue, MAX_PAUSED_GROUPS);
  const labelOf = await groupLabels(connection, queue);
  const facts = { connection, queue, counts, status, limits: status.limits, interventions, labelOf };
  if (override)
    findings.push({
      ...overrideFinding(facts, override),
      ...aboutJobs(connection, 'override', queue, state),
      coveredBy: [eventIn(queue, OVERRIDE_KEY)],
    });
  for (const finding of await groupFindings(facts, ofGroups))
    findings.push({ ...aboutJobs(connection, 'group-paused', queue, state), ...finding });
  return findings;
}

/** Handlers routinely pause for a moment when a service asks them to slow down. */
function isBrief({ since, until }: Pause): boolean {
  return until !== null && Number(until) - Number(since ?? Date.now()) <= BRIEF_MS;
}

function overrideFinding(facts: QueueFacts, override: ActiveOverride): Finding {
  const { connection, queue, counts, status } = facts;
  const reached: ReachedLimit[] = [
    { reason: status.heldBy, groups: [] },
    ...status.largestGroups
      .filter(({ waiting }) => waiting > 0)
      .map(({ heldBy, group }) => ({ reason: heldBy, groups: [group] })),
  ];
  const cause = reached
    .map((each) => limitCause(each, facts))
    .find(({ intervention }) => intervention === OVERRIDE_KEY);
  const topic = `queue ${queue}`;
  const message = `has ${describeOverride(override)}`;
  if (cause === undefined || counts.ready === 0 || counts.paused)
    return withAction(ok(topic, message), connection, 'reset-limits', { queue });
  const finding = warning(
    topic,
    `${message}. Its limit is reached, and the queue has ${formatJobs(counts.ready, 'ready')}`,
  );
  return withAction(finding, connection, cause.action, { queue });
}

/** The groups with the most waiting jobs come first. */
async function groupFindings(facts: QueueFacts, pauses: readonly GroupPause[]): Promise<GroupFinding[]> {
  const { connection, queue, status, labelOf } = facts;
  const topic = `queue ${queue}`;
  const sizes = new Map(status.largestGroups.map(({ group, waiting }) => [group, waiting]));
  const sizeOf = ({ group }: GroupPause): number => sizes.get(group) ?? 0;
  const largest = pauses.toSorted((a, b) => sizeOf(b) - sizeOf(a));
  const others = largest.splice(NAMED_GROUPS);
  const findings: GroupFinding[] = [];
  for (const pause of largest) {
    const isCounted = sizes.has(pause.group) || sizes.size >= status.groups;
    const waiting = isCounted
      ? sizeOf(pause)
      : (await connection.feature(Limits).controls('findings()').groupStatus(queue, pause.group)).waiting;
    const group = labelOf(pause.group);
    const message = `has a group "${group}" that has been paused ${pauseAge(pause)}, with ${formatJobs(waiting)} waiting`;
    const finding = {
      ...(waiting > 0 && !isBrief(pause) ? warning : ok)(topic, message),
      ...(group === pause.group && { link: linkTo(connection, 'queue', { queue, group }) }),
      coveredBy: [eventIn(queue, pauseKey(pause, labelOf))],
    };
    findings.push(
      pause.until
        ? withAction(finding, connection, 'show-limits', { queue })
        : withAction(finding, connection, 'resume-group', { queue, group }),
    );
  }
  if (others.length === 0) return findings;
  const level = others.some((pause) => sizeOf(pause) > 0 && !isBrief(pause)) ? warning : ok;
  const rest = level(topic, `has more paused groups (at least ${formatCount(others.length)})`);
  return [...findings, withAction(rest, connection, 'show-limits', { queue })];
}
