// An empty result must not read as "there is none". These sentences say where a command has not looked.
import { type JobFilter, runFilterNotes } from '../api/index.js';
import { canBrowse, MAX_FAILED_SCAN, settingOf } from '../contract/index.js';
import { Inbox } from '../features/inbox/index.js';
import { quoted } from '../module/connections.js';
import type { QueueConnection } from '../queue/index.js';
import type { CommandContext } from './command.js';
import { mayMissStore } from './connections.js';
import { formatCount } from './terminal.js';
import { storeAdvice } from './unconfigured-store.js';

export const ONLY_OLDEST = `The backend can read only the oldest ${formatCount(MAX_FAILED_SCAN)} failed jobs of a queue. Later ones are reached once those are retried or deleted.`;

/** False if it does not apply. */
type Note = string | false;

/** What each source of a result cannot show. */
const BLIND_SPOTS = {
  counts: (connection) => [
    'Jobs that are debounced, or that wait for another job of their chain or flow, are not counted.',
    ...brokerCounts(connection),
    missingStore(connection, 'parked jobs'),
  ],
  demand: (connection) => [
    'The total leaves out failed jobs, jobs that are not due yet, and jobs that a pause or a limit holds back. See `stats`.',
    ...brokerCounts(connection),
    inboxRows(connection, 'Postponed rows'),
    missingStore(connection, 'due schedules, debounced jobs and parked jobs'),
  ],
  waiting: (connection) => [
    'Running, failed and finished jobs were left out. Use `job search` to find them.',
    missingStore(connection, 'debounced jobs and parked jobs'),
    inboxRows(connection),
  ],
  movable: (connection) => [
    'Only the ready and delayed jobs in a queue are moved. Use `job search` to find the others.',
    inboxRows(connection),
  ],
  failed: () => [
    'A job that will be retried does not count as failed. Use `job search --state=retrying` to find it.',
  ],
  failedById: ({ backend }) => [
    'Only the failed jobs were searched. Use `job show` for a job in another state.',
    backend.capabilities.failedJobs === 'scan' && ONLY_OLDEST,
  ],
  jobs: (connection) => [
    missingStore(connection, 'finished jobs, debounced jobs and parked jobs'),
    inboxRows(connection),
  ],
  history: () => ['The history has only finished jobs with `track: true`, until their retention ends.'],
  steps: (connection) => [
    'Only jobs with steps were searched. Use `job search` for the others.',
    ownRecords(connection),
  ],
  batches: (connection) => ['A batch or flow is kept only until its retention ends.', ownRecords(connection)],
  schedules: (connection) => [
    'A schedule from code is stored only once a worker that declares it has started.',
    ownRecords(connection),
  ],
  limits: () => ['A queue without jobs may have limits too. Name it with --queue.'],
  monitoring: (connection) => [
    'Workers without `monitoring`, and workers that cannot write to the state store, report nothing.',
    ownRecords(connection),
  ],
} satisfies Record<string, (connection: QueueConnection) => Note[]>;

/** The flags that have narrowed a command. */
interface Scope {
  readonly queues?: string | readonly string[] | undefined;
  readonly states?: string | readonly string[] | undefined;
  readonly group?: string | undefined;
  readonly olderThan?: object | undefined;
  readonly cursor?: string | undefined;
}

/** Call this for an empty or zero result, before printing it. */
export function explainEmpty(
  { terminal, connections }: CommandContext,
  source: keyof typeof BLIND_SPOTS,
  { queues, states, group, olderThan, cursor }: Scope = {},
): void {
  const [connection] = connections.used;
  if (connection === undefined) return;
  const others = connections.names.filter((name) => name !== connection.name);
  const notes: Note[] = [
    queues !== undefined && `Queues other than ${quoted([queues].flat())} were not searched.`,
    states !== undefined && `States other than ${quoted([states].flat())} were not searched.`,
    group !== undefined && 'The jobs outside this group were left out.',
    olderThan !== undefined && 'The jobs that are newer than --older-than were left out.',
    cursor !== undefined && 'The pages before --cursor were not searched.',
    ...BLIND_SPOTS[source](connection),
    others.length > 0 && `The jobs of other connections were not searched: ${quoted(others)}.`,
  ];
  terminal.addUnsearched(notes.filter((note) => note !== false));
}

/** Says what a filter of failed jobs cannot match. That also matters if it has matched some jobs. */
export function explainFilter({ terminal }: CommandContext, filter: JobFilter): void {
  terminal.addUnsearched(runFilterNotes(filter));
  if (filter.text !== undefined && !filter.showArgs) {
    terminal.addUnsearched([
      'The arguments of @Job() classes were not searched, because the CLI cannot tell which are sensitive. Add --show-args.',
    ]);
  }
}

function brokerCounts({ backend, driver }: QueueConnection): Note[] {
  return [
    !canBrowse(backend) &&
      `The ${driver} backend cannot count every state. A dash or null means unknown, and not zero.`,
    !backend.capabilities.exactCounts &&
      `The counts of the ${driver} backend are approximate, and may miss recent jobs.`,
  ];
}

function missingStore(connection: QueueConnection, missed: string): Note {
  return (
    mayMissStore(connection) &&
    `No state store was searched, so any ${missed} are missing. ${storeAdvice(connection)}`
  );
}

function inboxRows(connection: QueueConnection, rows = 'Rows'): Note {
  return (
    connection.feature(Inbox).table !== null && `${rows} in the inbox were left out. \`stats\` counts them.`
  );
}

function ownRecords({ storedName, backend }: QueueConnection): string {
  return (
    `Only the records of the stored name "${storedName}" were read. If the application uses another name, pass it with ` +
    `--connection, or set ${settingOf(backend, 'storedName')}.`
  );
}
