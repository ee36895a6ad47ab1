import * as v from 'valibot';
import { LIMIT, QueueConfigurationException } from '../contract/index.js';
import { BOOLEAN, type EntriesOf, must, parseOptions, strictOptions } from '../internal/options.js';

/** What `authorize` is asked about. Later versions may add more, so allow actions by name instead of denying them. */
export type DashboardAction =
  | 'view'
  | 'retry'
  | 'rerun'
  | 'delete'
  | 'cancel'
  | 'reschedule'
  | 'signal'
  | 'pause'
  | 'resume'
  | 'clear'
  | 'set-limits'
  | 'run'
  | (string & {});

/**
 * The options of `QueueDashboardModule`. It needs `guards`, a `password` or `allowAnonymous`.
 *
 * @publicApi
 */
export interface QueueDashboardOptions<Request = unknown> {
  /**
   * Asks for this password with HTTP Basic authentication, after any guards. The user name is ignored. In production, it needs
   * at least 16 characters.
   */
  readonly password?: string | undefined;
  /** Confirms that something else protects the dashboard, such as a global guard or a proxy. It is not enough with `decorators`. */
  readonly allowAnonymous?: boolean;
  /** Rejects every change. Defaults to false. */
  readonly readOnly?: boolean;
  /** Only `true` allows the action. `queue` is null for workers, batches and flows, which belong to no single queue. */
  authorize?(
    request: Request,
    action: DashboardAction,
    queue: string | null,
    connection: string,
  ): boolean | Promise<boolean>;
  /** Names the user in the log entry of each change. */
  userOf?(request: Request): string | undefined;
  /** The connections to show. Defaults to all. */
  readonly connections?: readonly string[];
  /**
   * Shows the arguments of jobs whose class is not registered here, including sensitive ones. Prefer to register the classes
   * with `provideJobs()`, which keeps those redacted. Defaults to false.
   */
  readonly showArgs?: boolean;
  /** How long a page waits for a server, in milliseconds. Defaults to 5000. */
  readonly timeoutMs?: number;
}

export const FUNCTION = must('a function', v.function());

/** Unknown options are rejected, because a misspelled one could expose what it was meant to hide. */
const OPTIONS = strictOptions({
  password: v.optional(
    must(
      'a non-empty string, such as the output of `openssl rand -hex 16`',
      v.pipe(v.string(), v.nonEmpty()),
      { secret: true },
    ),
  ),
  allowAnonymous: v.optional(BOOLEAN, false),
  readOnly: v.optional(BOOLEAN, false),
  authorize: v.optional(FUNCTION),
  userOf: v.optional(FUNCTION),
  connections: v.optional(must('an array of connection names', v.array(v.string()))),
  showArgs: v.optional(BOOLEAN, false),
  timeoutMs: v.optional(LIMIT, 5_000),
} satisfies EntriesOf<QueueDashboardOptions>);

export type DashboardSettings = v.InferOutput<typeof OPTIONS>;

export function dashboardSettings(
  options: unknown,
  hasGuards = false,
  hasDecorators = false,
): DashboardSettings {
  const settings = parseOptions('QueueDashboardModule', OPTIONS, options, QueueConfigurationException);
  if (hasGuards || settings.password !== undefined) return settings;
  if (settings.allowAnonymous && !hasDecorators) return settings;
  const advice = hasDecorators
    ? '`allowAnonymous` is not enough with `decorators`, because they can turn a global guard off.'
    : 'If a global guard or a proxy protects it, set `allowAnonymous: true`.';
  throw new QueueConfigurationException(
    `QueueDashboardModule would let anyone read and delete jobs. Give it \`guards\` or a \`password\`. ${advice}`,
  );
}
