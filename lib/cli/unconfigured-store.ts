// An application may set `stateStore` in its code, which the CLI cannot see.
import { failedSource, knownQueues, locate, pagesOf, queuedSource } from '../api/index.js';
import {
  type BeforeRedrive,
  canBrowse,
  type ClearScope,
  type DeadLetter,
  type DeadLetterBackend,
  FROM_ENVIRONMENT,
  hasDeadLetters,
  keepsFailedJobs,
  QueueNotAdministrableException,
  settingOf,
  type StoredJob,
  wasPushedBefore,
} from '../contract/index.js';
import { BATCH_STATES } from '../features/batches/index.js';
import { DEBOUNCE } from '../features/debounce/index.js';
import { BULLMQ_QUEUES, Monitoring } from '../features/monitoring/index.js';
import { GROUP as SCHEDULES } from '../features/schedules/index.js';
import { FINISHED_STATES, isFinished, Tracker } from '../features/tracking/index.js';
import { createConnection } from '../module/features.js';
import { jobIn, type QueueConnection, type WaitingJobs } from '../queue/index.js';

/** The histories of at most this many queues are searched for records. */
const MAX_QUEUES = 50;

/** The jobs that a command is about. */
export interface Selection {
  readonly ids?: readonly string[] | undefined;
  readonly queues?: readonly string[] | undefined;
}

export function storeAdvice({ backend }: QueueConnection): string {
  return `Set ${settingOf(backend, 'stateStore')} to the application's state store, and use its name for the connection, or ${settingOf(backend, 'storedName')}.`;
}

/** Returns a copy of a connection that keeps its state on its own server. */
export function withOwnStore({ name, backend, reporter }: QueueConnection): QueueConnection {
  const copy = createConnection({ name, backend, reporter });
  copy.settings.stateStore = true;
  copy.useStateStore(copy);
  return copy;
}

/** Whether a connection's server has records under its stored name. Other records may be another connection's. */
export async function holdsOwnRecords(
  connection: QueueConnection,
  { ids = [], queues = [] }: Selection,
): Promise<boolean> {
  const probe = withOwnStore(connection);
  const { records } = probe.feature(Tracker);
  const hasAny = async (kind: string, groups: readonly string[]): Promise<boolean> => {
    const pages = await Promise.all(
      groups.map((group) => records.client.store.list(kind, group, { limit: 1 })),
    );
    return pages.some((page) => page.records.length > 0);
  };
  if (await probe.feature(Monitoring).isOn()) return true;
  if ((await probe.feature(Monitoring).queues(BULLMQ_QUEUES)).length > 0) return true;
  const batches = BATCH_STATES.map((state) => `batch:${state}`);
  if (await hasAny(probe.timers.kind, [SCHEDULES, DEBOUNCE, 'steps:owing', ...batches])) return true;
  if (await hasAny('steps-queue', [probe.storedName])) return true;
  for (const queue of [...new Set([...queues, ...(await knownQueues(probe))])].slice(0, MAX_QUEUES)) {
    const history = FINISHED_STATES.map((state) => records.groupOf(queue, state));
    if (await hasAny(records.kind, history)) return true;
  }
  return ids.length > 0 && (await Promise.all(ids.map((id) => hasOnlyStatus(probe, id)))).every(Boolean);
}

/** A status is found under any connection name, so it is enough only for a job that has no other records. */
async function hasOnlyStatus(connection: QueueConnection, id: string): Promise<boolean> {
  const { value: status } = await connection.feature(Tracker).records.find(id);
  if (!status || (status.connection ?? connection.storedName) !== connection.storedName) return false;
  if (isFinished(status.state)) return true;
  const { stored } = await locate(connection, { id });
  return stored !== null && !(jobIn(stored)?.body.batch ?? status.debounceKey ?? status.uniqueKey);
}

/** Returns a copy of a connection that rejects changes to jobs with records, for as long as it has no state store. */
export function protectingRecords(original: QueueConnection): QueueConnection {
  const { name, backend, reporter, staging, stagingQueues } = original;
  function check(stored: DeadLetter | null): void {
    const job = stored && jobIn(stored);
    if (!job || connection.hasStateStore) return;
    const { batch, debounce, key, chain } = job.body;
    if (!(batch ?? debounce ?? key) && ![job.body, ...chain].some(({ track }) => track)) return;
    throw new QueueNotAdministrableException(
      `Job ${job.id} was not changed, because it has records in a state store that the CLI has not found. ` +
        `${storeAdvice(connection)} If that store no longer exists, set it to false.`,
    );
  }
  async function clear(queue: string, { state, group, pushedBefore }: ClearScope = {}): Promise<void> {
    if (!canBrowse(backend)) return;
    const isSelected = (job: StoredJob): boolean =>
      (group === undefined || jobIn(job)?.body.group === group) &&
      (!pushedBefore || wasPushedBefore(job.body, pushedBefore));
    for (const each of state ? [state] : (['delayed', 'ready'] as const))
      for await (const { jobs } of pagesOf(queuedSource(backend, queue, each)))
        jobs.filter(isSelected).forEach(check);
  }
  async function allFailed(queue?: string, before?: Date): Promise<void> {
    if (!keepsFailedJobs(backend)) return;
    for await (const { jobs } of pagesOf(failedSource(backend, queue)))
      jobs.filter(({ failedAt }) => !before || failedAt < before).forEach(check);
  }
  async function failed(id: string, queue?: string): Promise<void> {
    if (keepsFailedJobs(backend)) check(await backend.findFailed(id, queue));
  }
  async function waiting(this: WaitingJobs, queue: string, id: string): Promise<void> {
    check(await this.findJob(queue, id));
  }
  const checks: Checks = {
    removeJob: waiting,
    rescheduleJob: waiting,
    clear,
    clearMatching: clear,
    clearGroup: (queue: string, group: string) => clear(queue, { group }),
    retryFailed: failed,
    forgetFailed: failed,
    retryAllFailed: (queue?: string) => allFailed(queue),
    flushFailed: allFailed,
    flushFailedBefore: (time: Date, queue?: string) => allFailed(queue, time),
  };
  const guarded = hasDeadLetters(backend) ? checkingDeadLetters(backend, check) : backend;
  const connection = createConnection({ name, backend: withChecks(guarded, checks), reporter });
  FROM_ENVIRONMENT.set(connection.backend, FROM_ENVIRONMENT.get(backend));
  return Object.assign(connection, { stagingQueues, staging: staging && withChecks(staging, checks) });
}

/** Dead letters cannot be listed beforehand, so each is checked just before its retry. */
function checkingDeadLetters(
  backend: DeadLetterBackend,
  check: (letter: DeadLetter) => void,
): DeadLetterBackend {
  const redrive = (queue: string | undefined, before: BeforeRedrive) =>
    backend.redrive(queue, async (letter) => {
      check(letter);
      return before(letter);
    });
  return Object.create(backend, { redrive: { value: redrive } });
}

type Checks = Readonly<Record<PropertyKey, (...args: never[]) => Promise<void>>>;

/** Runs each check before the method of the same name, with the same arguments. */
function withChecks<Target extends object>(target: Target, checks: Checks): Target {
  return new Proxy(Object.create(target), {
    get(_, name) {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function') return member;
      if (name === 'limitControls') return () => withChecks(member.call(target), checks);
      if (!Object.hasOwn(checks, name)) return member.bind(target);
      return (...args: never[]) => checks[name]?.apply(target, args).then(() => member.apply(target, args));
    },
  });
}
