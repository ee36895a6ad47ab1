// Where the current version breaks the previous release's manual on purpose. Each entry needs its step in
// docs/upgrading.md and in the changelog. Empty the list when you record a release.

interface UpgradeStep {
  /** What a user must do. */
  readonly step: string;
  /** Names that the manual shows and that are gone: exports, members, commands, flags, variables, codes or log events. */
  readonly removes?: readonly string[];
  /** Inputs that accept less, in the words of broken-types.ts. */
  readonly narrows?: readonly string[];
  /** Takes the step in a file of the release. The checks fail if `from` is not in that file. */
  readonly edits?: readonly { readonly file: string; readonly from: string; readonly to: string }[];
}

export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  { step: 'Migrate SQL tables to version 6, and grant the permissions on the table of outcomes.' },
  { step: "Add the table of outcomes to an ORM's list of the queue's tables." },
  { step: 'Remove the type argument of RedisOptions<PasswordFunction> and SqlOptions<PasswordFunction>.' },
  {
    step: 'Pass the prefix of the migrations as { tablePrefix }.',
    narrows: [
      'kinetisQueueSql(prefixOrOptions) no longer allows string',
      'kinetisQueueMigrations(prefixOrOptions) no longer allows string',
    ],
  },
  {
    step: 'In a subclass of QueueHealthIndicator, pass only the ModuleRef to super().',
    narrows: ['QueueHealthIndicator(indicators) is missing'],
  },
  { step: 'Give FlowProducer typed options.', narrows: ['FlowProducer(opts) no longer allows unknown'] },
  {
    step: 'Give unrelated job classes of one queue different unique keys and debounce keys, or a common parent job.',
  },
  {
    step: "Keep MikroORM's schema diff away from the queue's tables.",
    edits: [
      {
        file: 'sample/database/open-database.ts',
        from: 'extensions: [Migrator],',
        to: 'extensions: [Migrator], schemaGenerator: { skipTables: [/^kinetis_queue_/] },',
      },
    ],
  },
  {
    step: 'Say whether a worker runs the @Cron methods. An error at its start replaces the warning.',
    removes: ['worker.runs-schedules'],
  },
  { step: 'If a job waits for the same signal again after a timeout or a lost race, keep one wait open.' },
];
