// Everything that the dashboard can change. The handler checks the origin and the permission before it runs any of it.
import { ClearableQueue, describeOwed, type ExplainedJob, hiddenName } from '../api/index.js';
import type { FailedParent } from '../contract/index.js';
import { isNamedLikeOutbox, outboxOf } from '../features/outbox/index.js';
import { describeParked } from '../features/steps/index.js';
import { within } from '../internal/deadline.js';
import { formatJobs } from '../internal/format.js';
import { REDACTED } from '../jobs/index.js';
import { errorText } from '../queue/index.js';
import { adviceOn, type JobChange, onFailures, onSelected } from './bulk.js';
import { FINAL, hidden } from './components.js';
import {
  badValue,
  delayIn,
  type Field,
  GROUP_CONCURRENCY,
  inputs,
  limitsIn,
  problemLine,
  SIGNAL_DATA,
  signalDataIn,
  signalNameIn,
} from './fields.js';
import { href, type Html, markup, type Params } from './html.js';
import type { DashboardAction } from './options.js';
import { canCancel, canDelete, canRetry, canRunNow } from './possible-changes.js';
import { rerunChange } from './rerun.js';
import type { Site } from './site.js';
import { trimmed } from './trim.js';
import { type Change, Rejection, type Visit } from './visit.js';

export interface Action {
  readonly label: string;
  readonly permission: DashboardAction;
  readonly asks?: true;
  prepare(visit: Visit): Promise<Change>;
}

async function outcome(changing: Promise<unknown>, message: string): Promise<string> {
  const result = await changing;
  if (result === 'duplicate')
    throw new Rejection(409, 'Nothing was retried, because another job has its unique key.');
  if (result === false || result === null || result === 'missing')
    throw new Rejection(
      409,
      'Nothing was changed, because its state no longer allows this. Go back to see it.',
    );
  return message;
}

type Verb = 'Cancel' | 'Delete' | 'Forget';

function questionAbout({ chain, timeline }: ExplainedJob, verb: Verb | undefined): string {
  const loss =
    timeline?.owed && verb !== 'Cancel'
      ? ` It has an unfinished undo of ${describeOwed(timeline.owed)}, which will then never run.`
      : '';
  if (verb === 'Forget') return `Delete the stored steps of 1 job?${loss}`;
  return `${verb} 1 job${chain.length > 0 ? ` and the ${formatJobs(chain.length, 'later')} of its chain` : ''}?${loss}`;
}

async function namedJob(visit: Visit): Promise<ExplainedJob> {
  const { job } = await visit.site.admin.explain({
    id: visit.required('id'),
    queue: visit.params['queue'],
    scanAll: 'scanAll' in visit.params,
  });
  if (job === null) throw new Rejection(404, 'This job no longer exists.');
  return job;
}

function onJob(message: string, change: JobChange, verb?: Verb): Action['prepare'] {
  return async (visit) => {
    const job = await namedJob(visit);
    return {
      queues: [job.queue],
      caveat:
        verb === 'Cancel' && job.batchId
          ? 'Its batch or flow will fail, and jobs that depend on it may be skipped.'
          : null,
      question: async () => `${questionAbout(job, verb)} ${FINAL}`,
      async run() {
        const parents: FailedParent[] = [];
        const done = await outcome(change(visit, job.id, { queue: job.queue }, parents), message);
        return done + (await adviceOn(visit, parents));
      },
    };
  };
}

function onQueue(
  message: string,
  change: (visit: Visit, queue: string) => Promise<unknown>,
): Action['prepare'] {
  return async (visit) => {
    const queue = visit.required('queue');
    return { queues: [queue], run: () => outcome(change(visit, queue), message) };
  };
}

function onSchedule(method: 'pause' | 'resume' | 'runNow' | 'remove', message: string): Action['prepare'] {
  return async (visit) => {
    const { schedules } = visit.site.admin;
    const schedule = await schedules.get(visit.required('schedule'));
    if (schedule === null) throw new Rejection(404, 'This schedule no longer exists.');
    const run = async (): Promise<string> => {
      if (method === 'remove' && !schedule.retired && schedule.source !== null)
        throw new Rejection(409, 'This schedule is in use, so it was not removed. Pause it instead.');
      return outcome(schedules[method](schedule.name), message);
    };
    return { queues: [schedule.queue], run };
  };
}

/** A form has only the fingerprint of a sensitive name. */
async function groupOf(visit: Visit, queue: string): Promise<string> {
  const label = visit.required('group');
  if (!label.startsWith(REDACTED)) return label;
  const { largestGroups, pausedGroups = [] } = await visit.site.admin.limits(queue, { groups: 100 });
  const names = [...largestGroups.map(({ group }) => group), ...pausedGroups];
  const name = names.find((each) => each === label || hiddenName(each) === label);
  if (name === undefined)
    throw new Rejection(
      404,
      'This group is no longer listed, or another process showed its page. Try again, or use the CLI.',
    );
  return name;
}

async function clear(visit: Visit): Promise<Change> {
  const { site, params } = visit;
  const queue = visit.required('queue');
  const group = params['group'] && (await groupOf(visit, queue));
  const caveats = [
    site.connection.hasStateStore &&
      'A batch or flow that has one of these jobs will fail, and jobs that depend on them may be skipped.',
    'The later jobs of their chains will never run.',
    isNamedLikeOutbox(queue)
      ? 'An outbox holds committed jobs of all queues. They would never reach the broker.'
      : outboxOf(site.connection) && 'Jobs that are still in the outbox are kept.',
  ];
  return {
    queues: [queue],
    caveat: caveats.filter(Boolean).join(' '),
    remaining: async () => (group ? (await site.admin.group(queue, group)).waiting : site.queue.size(queue)),
    async question() {
      const status = group ? await site.admin.group(queue, group) : null;
      const jobs = `${status?.hasMoreWaiting ? 'more than ' : ''}${formatJobs(status?.waiting ?? (await site.queue.size(queue)), 'waiting')}`;
      return `Delete ${jobs} of ${group ? `the group "${params['group']}" in ` : ''}${queue}${await describeParked(site.connection, [queue], group !== undefined)}? Running and failed jobs are kept. ${FINAL}`;
    },
    run: async () =>
      `Deleted ${formatJobs(await (group ? site.admin.clearGroup(queue, group) : new ClearableQueue(site.queue).clear(queue)))}.`,
  };
}

function onBatch(method: 'retry' | 'cancel'): Action['prepare'] {
  return async (visit) => {
    const batch = visit.site.queue.batch(visit.required('id'));
    const status = await batch.status();
    if (status === null) throw new Rejection(404, 'This batch no longer exists.');
    return {
      queues: [null],
      question: async () =>
        method === 'retry'
          ? `Retry ${formatJobs(status.failed, 'failed')}?`
          : `Cancel ${formatJobs(status.pending, 'pending')}? ${FINAL}`,
      run: async () =>
        method === 'retry'
          ? `Retried ${formatJobs(await batch.retry())}.`
          : outcome(batch.cancel(), `The ${status.kind} was cancelled.`),
    };
  };
}

async function setLimits({ site, params }: Visit, queue: string): Promise<void> {
  const override = limitsIn(params);
  const { concurrency = 1 } = override.perGroup ?? {};
  if (concurrency !== 1 && (await site.admin.limits(queue, { groups: 1 })).limits?.perGroup?.ordered)
    throw badValue(GROUP_CONCURRENCY, 'must stay 1, because the groups of this queue are ordered');
  await site.admin.setLimits(queue, override);
}

async function signal(visit: Visit): Promise<Change> {
  const { site, params } = visit;
  const { id, queue, timeline } = await namedJob(visit);
  const run = async (): Promise<string> => {
    const typed = signalNameIn(params);
    const names = timeline?.waitingFor.flatMap(({ signals }) => signals) ?? [];
    // The form has trimmed the name, also if the job waits for one with a space.
    const awaited = names.find((name) => name === typed) ?? names.find((name) => trimmed(name) === typed);
    const isSent = await site.queue
      .job(id)
      .signal(awaited ?? typed, signalDataIn(params))
      .catch((error: unknown) => {
        const [, size] = /^signal\(\): data must be at most (\d+ bytes)/.exec(errorText(error).message) ?? [];
        throw size ? badValue(SIGNAL_DATA, `must have at most ${size}`) : error;
      });
    if (!isSent)
      throw new Rejection(
        409,
        'The signal was not sent, because the job has ended or no longer waits for it.',
      );
    return awaited === undefined
      ? 'The signal was sent, but the job does not wait for this name now. The signal is kept until it does.'
      : 'The signal was sent.';
  };
  return { queues: [queue], run };
}

const retry: JobChange = ({ site }, id, place, parents) =>
  site.admin.failed.retry(id, { ...place, onFailedParent: (parent) => parents.push(parent) });
const forget: JobChange = ({ site }, id, place) => site.admin.failed.forget(id, place);
const cancel: JobChange = ({ site }, id, place) => site.admin.cancel(id, place);
const runNow: JobChange = ({ site }, id, place) => site.admin.reschedule(id, { delaySeconds: 0 }, place);

export const ACTIONS = {
  'retry-job': {
    label: 'Retry',
    permission: 'retry',
    prepare: onJob('The job was retried.', retry),
  },
  'rerun-job': { label: 'Run again', permission: 'rerun', asks: true, prepare: rerunChange },
  'delete-job': {
    label: 'Delete',
    permission: 'delete',
    asks: true,
    prepare: onJob('The job was deleted.', forget, 'Delete'),
  },
  'cancel-job': {
    label: 'Cancel job',
    permission: 'cancel',
    asks: true,
    prepare: onJob('The job was cancelled.', cancel, 'Cancel'),
  },
  'run-job': {
    label: 'Run now',
    permission: 'reschedule',
    prepare: onJob('The job is ready now.', runNow),
  },
  'reschedule-job': {
    label: 'Reschedule',
    permission: 'reschedule',
    prepare: onJob('The job was rescheduled.', (visit, id, place) =>
      visit.site.admin.reschedule(id, { delaySeconds: delayIn(visit.params) }, place),
    ),
  },
  'signal-job': { label: 'Send signal', permission: 'signal', prepare: signal },
  'retry-undos': {
    label: 'Retry undos',
    permission: 'retry',
    prepare: onJob('The undos will be retried.', ({ site }, id) => site.admin.steps.retryUndos(id)),
  },
  'forget-steps': {
    label: 'Give up undos',
    permission: 'delete',
    asks: true,
    prepare: onJob(
      'The steps and unfinished undos were deleted.',
      ({ site }, id) => site.admin.steps.forget(id),
      'Forget',
    ),
  },
  'retry-jobs': {
    label: 'Retry',
    permission: 'retry',
    asks: true,
    prepare: onSelected({ verb: 'Retry', kind: 'failed', fits: canRetry, change: retry }),
  },
  'delete-jobs': {
    label: 'Delete',
    permission: 'delete',
    asks: true,
    prepare: onSelected({ verb: 'Delete', kind: 'failed', fits: canDelete, change: forget, isFinal: true }),
  },
  'run-jobs': {
    label: 'Run now',
    permission: 'reschedule',
    asks: true,
    prepare: onSelected({ verb: 'Run', kind: 'delayed', fits: canRunNow, change: runNow }),
  },
  'cancel-jobs': {
    label: 'Cancel jobs',
    permission: 'cancel',
    asks: true,
    prepare: onSelected({
      verb: 'Cancel',
      kind: 'unfinished',
      fits: canCancel,
      change: cancel,
      isFinal: true,
    }),
  },
  'retry-failures': { label: 'Retry', permission: 'retry', asks: true, prepare: onFailures('retryMatching') },
  'delete-failures': {
    label: 'Delete',
    permission: 'delete',
    asks: true,
    prepare: onFailures('forgetMatching'),
  },
  'pause-queue': {
    label: 'Pause',
    permission: 'pause',
    prepare: onQueue('The queue was paused.', ({ site }, queue) => site.admin.pause(queue)),
  },
  'resume-queue': {
    label: 'Resume',
    permission: 'resume',
    prepare: onQueue('The queue was resumed.', ({ site }, queue) => site.admin.resume(queue)),
  },
  'pause-group': {
    label: 'Pause',
    permission: 'pause',
    prepare: onQueue('The group was paused.', async (visit, queue) =>
      visit.site.admin.pauseGroup(queue, await groupOf(visit, queue)),
    ),
  },
  'resume-group': {
    label: 'Resume',
    permission: 'resume',
    prepare: onQueue('The group was resumed.', async (visit, queue) =>
      visit.site.admin.resumeGroup(queue, await groupOf(visit, queue)),
    ),
  },
  clear: { label: 'Clear', permission: 'clear', asks: true, prepare: clear },
  'set-limits': {
    label: 'Set limits',
    permission: 'set-limits',
    prepare: onQueue('The limits apply to all workers.', setLimits),
  },
  'reset-limits': {
    label: 'Reset',
    permission: 'set-limits',
    prepare: onQueue('The configured limits apply again.', ({ site }, queue) =>
      site.admin.resetLimits(queue),
    ),
  },
  'pause-schedule': {
    label: 'Pause',
    permission: 'pause',
    prepare: onSchedule('pause', 'The schedule was paused.'),
  },
  'resume-schedule': {
    label: 'Resume',
    permission: 'resume',
    prepare: onSchedule('resume', 'The schedule was resumed.'),
  },
  'run-schedule': {
    label: 'Run now',
    permission: 'run',
    prepare: onSchedule('runNow', 'Its job was pushed.'),
  },
  'remove-schedule': {
    label: 'Remove',
    permission: 'delete',
    prepare: onSchedule('remove', 'The schedule was removed.'),
  },
  'retry-batch': { label: 'Retry failed jobs', permission: 'retry', asks: true, prepare: onBatch('retry') },
  'cancel-batch': { label: 'Cancel jobs', permission: 'cancel', asks: true, prepare: onBatch('cancel') },
} satisfies Record<string, Action>;

/** Returns the action that a request names. */
export function actionOf(visit: Visit): Action {
  if (visit.settings.readOnly) throw new Rejection(403, 'This dashboard is read-only.');
  const action = new Map<string, Action>(Object.entries(ACTIONS)).get(visit.required('do'));
  if (action === undefined) throw new Rejection(404, 'There is no such action.');
  return action;
}

export async function assertAllowed(visit: Visit, action: Action, change: Change): Promise<void> {
  for (const queue of change.queues) await visit.assertMay(action.permission, visit.site, queue);
}

/** Looks up the target of an action, and throws unless the user may change it. */
export async function prepareChange(visit: Visit, action: Action): Promise<Change> {
  const change = await within(visit.settings.timeoutMs, action.prepare(visit));
  await assertAllowed(visit, action, change);
  return change;
}

export function isDestructive({ permission }: Action): boolean {
  return ['delete', 'cancel', 'clear'].includes(permission);
}

interface ButtonOptions {
  readonly label?: string;
  readonly fields?: readonly Field[];
  /** What the fields have at first. */
  readonly values?: Params;
}

/** Returns the form of an action, or nothing if the user may not use it. */
export async function button(
  visit: Visit,
  site: Site,
  name: keyof typeof ACTIONS,
  target: Params,
  { label, fields, values = {} }: ButtonOptions = {},
): Promise<Html | null> {
  const action: Action = ACTIONS[name];
  for (const queue of target['queue']?.split(',') ?? [null])
    if (!(await visit.may(action.permission, site, queue))) return null;
  const { scanAll } = visit.params;
  const params = { do: name, scanAll, connection: site.name, back: href(visit.params), ...target };
  const submit = markup`<button class="${isDestructive(action) && 'danger'}">${label ?? action.label}</button>`;
  if (action.asks)
    return markup`<form data-key="${name}">${hidden({ page: 'confirm', ...params })}${submit}</form>`;
  const rejected = fields && visit.rejectedForm?.values['do'] === name ? visit.rejectedForm : undefined;
  if (rejected) rejected.isShown = true;
  const content = [
    inputs(fields ?? [], rejected?.values ?? values, rejected?.problem),
    submit,
    problemLine(rejected?.problem),
  ];
  return markup`<form data-key="${name}" class="${fields && 'fields'}" method="post" action="${href({ ...params, once: visit.once })}">${content}</form>`;
}

const SELECTABLE = [
  ['retry-jobs', ['failed']],
  ['run-jobs', ['delayed']],
  ['delete-jobs', ['failed']],
  ['cancel-jobs', ['ready', 'delayed', 'parked', 'running', 'stalled']],
] as const;

/** Returns the form to which the checkboxes of a list belong, or nothing if the user can change none of its jobs. */
export async function selectionForm(
  visit: Visit,
  site: Site,
  id: string,
  jobs: readonly { readonly queue: string; readonly state: string }[],
): Promise<Html | null> {
  const buttons: Html[] = [];
  for (const [name, states] of SELECTABLE) {
    const action = ACTIONS[name];
    const allowed = jobs
      .filter((job) => states.some((state) => state === job.state))
      .map(({ queue }) => visit.may(action.permission, site, queue));
    if ((await Promise.all(allowed)).includes(true))
      buttons.push(
        markup`<button name="do" value="${name}" data-key="${name}" data-states="${states.join(' ')}" class="${isDestructive(action) && 'danger'}">${action.label}</button>`,
      );
  }
  if (buttons.length === 0) return null;
  return markup`<form id="${id}" class="note actions selection" data-key="selection">${hidden({ page: 'confirm', connection: site.name, back: href(visit.params) })}
    <label><input type="checkbox" data-selects-all>Select all on this page</label>${buttons}</form>`;
}
