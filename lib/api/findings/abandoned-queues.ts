// Finds the queues whose last worker has died. A queue whose last worker has shut down is only scaled to zero.
import { warning } from '../../contract/findings.js';
import { type Fleet, Monitoring, NOT_LEFT, servedQueues } from '../../features/monitoring/index.js';
import { formatCount, formatJobs } from '../../internal/format.js';
import { sleep } from '../../internal/time.js';
import { quotedList } from './evidence.js';
import { aboutJobs, commandFor, type Scope } from './finding.js';
import { eventIn, type Found } from './repeats.js';

const NAMED_QUEUES = 3;
const REPLACE = 'read the logs and the exit code of the worker, and start another';

export interface Abandoned {
  /** The record of a silent worker still describes the crash. */
  readonly recently: ReadonlySet<string>;
  readonly earlier: readonly string[];
}

export async function abandonedQueues(scope: Scope, fleet: Fleet): Promise<Abandoned> {
  const monitoring = scope.connection.feature(Monitoring);
  const first = abandonedIn(fleet, await monitoring.departures(), scope.named);
  if (first.earlier.length === 0) return first;
  // A worker that starts or stops writes its own record and that of the queues one after the other. In between, its
  // queues look abandoned.
  await sleep(scope.observeSeconds * 1_000);
  const second = abandonedIn(await monitoring.fleet(), await monitoring.departures(), first.earlier);
  return { recently: first.recently, earlier: second.earlier };
}

function abandonedIn(
  { workers, silent }: Fleet,
  departures: ReadonlyMap<string, number>,
  named: readonly string[] | undefined,
): Abandoned {
  const served = servedQueues(workers);
  const wanted = named && new Set(named);
  const isUnserved = (queue: string): boolean => !served.has(queue) && (wanted?.has(queue) ?? true);
  const recently = new Set(
    silent.flatMap(({ queues, seenAt }) =>
      queues
        .map(({ name }) => name)
        .filter((queue) => isUnserved(queue) && Number(seenAt) > (departures.get(queue) ?? NOT_LEFT)),
    ),
  );
  const earlier = [...departures]
    .filter(([queue, leftAt]) => leftAt === NOT_LEFT && isUnserved(queue) && !recently.has(queue))
    .map(([queue]) => queue);
  return { recently, earlier };
}

/** After a crash, nothing suggests that a worker is starting, so jobs need attention before they have waited for long. */
export async function abandonedJobs(scope: Scope, { recently, earlier }: Abandoned): Promise<Found[]> {
  const counts = await scope.counts();
  return [...recently, ...earlier].flatMap((queue) => {
    const { ready = 0, reserved, paused } = counts.get(queue) ?? {};
    // Stalled jobs and a pause have their own findings.
    if (ready === 0 || reserved || paused) return [];
    return {
      ...warning(`queue ${queue}`, `has ${formatJobs(ready, 'ready')}, and no live worker`, REPLACE),
      ...aboutJobs(scope.connection, 'no-worker', queue, 'ready'),
      covers: [eventIn(queue, 'no-worker'), eventIn(queue, 'crash')],
      coveredBy: [eventIn(queue, 'no-worker')],
    };
  });
}

/** One worker can leave many queues behind, so they share a finding. */
export function earlierCrash({ connection }: Scope, { earlier }: Abandoned): Found[] {
  const [first] = earlier;
  if (first === undefined) return [];
  const others = earlier.length - NAMED_QUEUES;
  const queues = `${quotedList(earlier.slice(0, NAMED_QUEUES))}${others > 0 ? `, and of ${formatCount(others)} more,` : ''}`;
  const ended = 'stopped reporting more than five minutes ago, without a shutdown';
  const message = `of ${queues} ${ended}, and none has taken their place`;
  const forget = commandFor(connection, 'metrics clear --force', { queue: first });
  return [
    {
      ...warning('workers', message, `${REPLACE}. If the queue is no longer used, run ${forget}`),
      cause: 'silent-worker',
      covers: earlier.map((queue) => eventIn(queue, 'crash')),
      coveredBy: earlier.map((queue) => eventIn(queue, 'no-worker')),
      aside: `Its last worker ${ended}`,
    },
  ];
}
