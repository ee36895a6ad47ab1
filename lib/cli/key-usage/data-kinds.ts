// The kinds of stored data that can hold a ciphertext, and how each stops needing its key.

interface Wording {
  readonly label: string;
  /** Completes "until". */
  readonly end: string;
  /** Introduces the latest time among the data, if there is one. */
  readonly beforeTime?: string;
  /** `cli` returns a command for this connection. */
  sooner?(cli: (command: string) => string): string;
}

const runJobs: Wording['sooner'] = (cli) =>
  `let a worker run them, or delete them with ${cli('job cancel --id=<id>')}`;
const endJobs: Wording['sooner'] = (cli) =>
  `let the jobs end, or cancel them with ${cli('job cancel --id=<id>')}. Delete the steps of a failed or cancelled job with ${cli('job forget-steps')}`;

const KINDS = {
  ready: { label: 'ready jobs', end: 'they and their chains have run', sooner: runJobs },
  delayed: {
    label: 'delayed jobs',
    end: 'they and their chains have run',
    beforeTime: 'The last is due on',
    sooner: (cli) =>
      `run them earlier with ${cli('job reschedule --id=<id>')}, or delete them with ${cli('job cancel --id=<id>')}`,
  },
  running: { label: 'running jobs', end: 'they and their chains have run' },
  failed: {
    label: 'failed jobs',
    end: 'they are deleted',
    beforeTime: 'Retention deletes the last at the first failure in its queue after',
    sooner: (cli) =>
      `let them succeed with ${cli('failed retry --all')}, or delete them with ${cli('failed flush --queue=<queue>')}. Both also affect the failed jobs that do not need this key`,
  },
  outbox: {
    label: 'jobs in the outbox',
    end: 'they have been relayed and have run',
    beforeTime: 'The last is due on',
    sooner: (cli) => `let a worker relay them, or delete them with ${cli('job cancel --id=<id>')}`,
  },
  'outbox-failed': {
    label: 'failed jobs of the outbox',
    end: 'they are deleted',
    beforeTime: 'Retention deletes the last at the first failure in the outbox after',
    sooner: () => "run `failed retry` or `failed flush` on the outbox's connection",
  },
  history: {
    label: 'statuses in the history',
    end: 'their retention ends',
    beforeTime: 'The last expires on',
    sooner: (cli) =>
      `delete them with ${cli('history clear --queue=<queue>')}, which deletes the queue's other statuses too`,
  },
  status: {
    label: 'statuses outside the history',
    end: 'their jobs have left the queue',
    beforeTime: 'The last expires by',
  },
  output: {
    label: 'pages of output',
    end: 'the statuses of their jobs are gone',
    sooner: (cli) => `delete those statuses with ${cli('history clear --queue=<queue>')}`,
  },
  parked: {
    label: 'parked jobs',
    end: 'they have ended',
    beforeTime: 'The last deadline is on',
    sooner: (cli) =>
      `list them with ${cli('job waiting')}, and use ${cli('job signal')} or ${cli('job cancel --id=<id>')}`,
  },
  'steps-state': {
    label: 'signals, cursors and copies of jobs with steps',
    end: 'those jobs have succeeded or are deleted',
    beforeTime: 'The last expires by',
    sooner: endJobs,
  },
  steps: {
    label: 'records of finished steps',
    end: 'their jobs have succeeded or are deleted',
    beforeTime: 'The last expires by',
    sooner: endJobs,
  },
  child: {
    label: 'results and errors of child jobs',
    end: 'their parents have succeeded or are deleted',
    beforeTime: 'The last expires by',
    sooner: endJobs,
  },
  undo: {
    label: 'jobs with unfinished undos',
    end: 'the undos are done',
    sooner: (cli) =>
      `list them with ${cli('job owing')}, and use ${cli('job undo')} or ${cli('job forget-steps')}`,
  },
  'running-batch': {
    label: 'jobs and results in running batches and flows',
    end: 'those have ended and their retention is over',
    beforeTime: 'The last deadline is on',
    sooner: (cli) => `let them end or use ${cli('batch cancel')}, and then use ${cli('batch remove')}`,
  },
  batch: {
    label: 'jobs and results in ended batches and flows',
    end: 'their retention ends',
    beforeTime: 'The last is deleted on',
    sooner: (cli) =>
      `list them with ${cli('batch list --state=<state>')}, and delete them with ${cli('batch remove')}`,
  },
  debounce: {
    label: 'debounced jobs',
    end: 'they have run',
    beforeTime: 'The last is due on',
    sooner: runJobs,
  },
  'next-job': {
    label: 'jobs that wait for a unique key',
    end: 'they have run',
    sooner: runJobs,
  },
  schedule: {
    label: 'stored schedules',
    end: 'upsert() is called again',
    sooner: (cli) => `call schedules.upsert() again for each of them, or use ${cli('schedules remove')}`,
  },
  other: {
    label: 'other records of the state store',
    end: 'a worker has handled them',
    beforeTime: 'The last expires by',
  },
  foreign: {
    label: 'the data of other connections on the same server',
    end: 'it is gone',
    sooner: () => 'run `doctor` for each of those connections',
  },
} satisfies Record<string, Wording>;

export type DataKind = keyof typeof KINDS;

/** In the order in which they are shown. */
export const DATA_KINDS: ReadonlyMap<DataKind, Wording> = new Map(
  Object.entries(KINDS) as [DataKind, Wording][],
);

/** What one job or record is. */
export interface StoredData {
  readonly kind: DataKind;
  /** The time that the kind's `beforeTime` introduces, in milliseconds since 1970. Infinity means that it has no end. */
  readonly time?: number | null | undefined;
  readonly queue?: string | undefined;
  /** It does not show which of the connections that share a state store has written it. */
  readonly mayBeForeign?: boolean;
}
