import type { Finding, QueueCounts } from '../../contract/index.js';
import type { Fleet, QueueMetrics } from '../../features/monitoring/index.js';
import { shellWord } from '../../internal/format.js';
import { DEFAULT_CONNECTION, type QueueConnection } from '../../queue/index.js';

/**
 * One entry of `QueueAdmin.findings()`. An entry with the level `ok` says what was checked, or what could not be.
 *
 * @publicApi
 */
export interface HealthFinding extends Finding {
  /** Such as `failing` or `hung`. docs/operations/monitoring.md lists them, and later versions may add more. */
  readonly cause: string;
  /** It is absent if the finding concerns no single queue. */
  readonly queue?: string | undefined;
  /** Where the jobs are: the query of a page of the dashboard, and a command. */
  readonly link?: { readonly query: string; readonly command: string };
  /** One of the jobs, with one line of its error. */
  readonly example?: { readonly id: string; readonly error: string } | undefined;
  /** The error of a server. It may name a host or a user, so the dashboard leaves it out. */
  readonly detail?: string;
}

/** What the checks of one diagnosis share. Each read is made once. */
export interface Scope {
  readonly connection: QueueConnection;
  readonly waitedSeconds: number;
  readonly observeSeconds: number;
  /** The queues that the caller has asked about, if not all. */
  readonly named: readonly string[] | undefined;
  /** The reads may be too old to tell whether jobs move. */
  readonly isCached?: boolean;
  counts(): Promise<ReadonlyMap<string, QueueCounts>>;
  /** Null without monitoring. */
  fleet(): Promise<Fleet | null>;
  lastHour(): Promise<readonly QueueMetrics[]>;
}

/** The command that shows what each page shows. Its flags are named like the page's parameters. */
const COMMANDS = {
  queue: 'job search',
  job: 'job show',
  owing: 'job owing',
  batch: 'batch show',
  batches: 'batch list',
  schedules: 'schedules list',
  workers: 'workers --jobs',
};

type Flags = Readonly<Record<string, string>>;
type Named = Pick<QueueConnection, 'name'>;

export function commandFor({ name }: Named, command: string, flags: Flags = {}): string {
  const all = Object.entries({ ...(name !== DEFAULT_CONNECTION && { connection: name }), ...flags });
  return ['npx kinetis-queue', command, ...all.map(([flag, value]) => `--${flag}=${shellWord(value)}`)].join(
    ' ',
  );
}

export function linkTo(
  connection: Named,
  page: keyof typeof COMMANDS,
  params: Flags = {},
): NonNullable<HealthFinding['link']> {
  return {
    query: `?${new URLSearchParams({ page, connection: connection.name, ...params })}`,
    command: commandFor(connection, COMMANDS[page], page === 'schedules' ? {} : params),
  };
}

/** The fields of a finding that concerns the jobs of a queue in one state. */
export function aboutJobs(
  connection: Named,
  cause: string,
  queue: string,
  state: string,
): Pick<HealthFinding, 'cause' | 'queue' | 'link'> {
  return { cause, queue, link: linkTo(connection, 'queue', { queue, state }) };
}
