import * as v from 'valibot';
import {
  encodeEnvelope,
  InvalidStepException,
  type JobBody,
  JobCancelledException,
  type StoredResult,
  UnknownJobException,
} from '../../contract/index.js';
import { type CheckedPush, encodePush, type PushRequest } from '../../queue/index.js';
import { assertWritten, NEW_VERSION, pushPending, Records, staysPending } from '../../state/index.js';
import { cancelled, isFinished, type JobRecord, TrackedJob, type Tracker } from '../tracking/index.js';
import { expiryAfter, type Journal } from './journal.js';

/** How a child has ended. */
export interface ChildOutcome extends StoredResult {
  readonly finishedAt: number;
  readonly error: JobRecord['error'];
}

type Parent = NonNullable<JobBody['parent']>;

const CANCELLED = { name: JobCancelledException.name, message: 'The child job was cancelled.' };
const UNKNOWN = { name: UnknownJobException.name, message: 'The status of the child job was deleted.' };

/** The jobs of `steps.job()`. The outcome of each is copied, because the history may drop it before the parent runs again. */
export class Children {
  readonly #tracker: Tracker;
  readonly #outcomes: Records<ChildOutcome>;

  constructor(tracker: Tracker) {
    this.#tracker = tracker;
    this.#outcomes = new Records<ChildOutcome>(() => tracker.records.client, {
      kind: 'steps-child',
      schema: v.object({ finishedAt: v.number() }),
      storage: () => null,
    });
  }

  /** Throws if the job cannot be a child. */
  check(request: PushRequest): CheckedPush {
    const { name, pusher } = this.#tracker.connection;
    const [push] = pusher.check([{ ...request, options: { ...request.options, track: true } }]) as [
      CheckedPush,
    ];
    const isElsewhere = (push.definition.connection ?? name) !== name;
    if (push.uniqueKey === null && !isElsewhere) return push;
    throw new InvalidStepException(
      `${push.call}: job ${push.definition.name} cannot be a child, because it has ` +
        `${isElsewhere ? 'another connection' : 'a uniqueKey'}. Push it in steps.run(), and let it send a signal.`,
    );
  }

  /** It is safe to repeat. A child that the backend rejects for good ends as failed. */
  async push(push: CheckedPush, parent: Parent): Promise<void> {
    // The history may have dropped a child that an earlier call has pushed.
    const copies = await Promise.all([
      this.#tracker.records.unsettled.read(push.id),
      this.#outcomes.read(push.id),
    ]);
    if (copies.some(({ value }) => value !== null)) return;
    const spans = this.#tracker.connection.telemetry.startPush(push.id, push.definition.name, push.queue);
    try {
      const plain = encodePush(push, spans.shared);
      const { header, body } = encodeEnvelope(
        { ...(JSON.parse(plain.body) as JobBody), parent },
        plain.header,
      );
      const template = { queue: push.queue, header, body: JSON.parse(body) as JobBody };
      const outcomes = await pushPending(this.#tracker, [template]);
      assertWritten(outcomes.filter(staysPending));
      spans.end(undefined, outcomes);
    } catch (error) {
      spans.end(error, null);
      throw error;
    }
  }

  /** Returns null while the child has not ended. */
  async outcomeOf(id: string): Promise<ChildOutcome | null> {
    const { value: record, now } = await this.#tracker.records.readKept(id);
    if (record !== null) return isFinished(record.state) ? outcomeIn(record) : null;
    return (await this.#outcomes.read(id)).value ?? { finishedAt: now, error: UNKNOWN };
  }

  async keepOutcome(id: string, parent: Parent, known?: JobRecord | null): Promise<void> {
    const { records } = this.#tracker;
    const record = known ?? (await records.read(id)).value;
    if (record === null || !isFinished(record.state)) return;
    const { value: waiting } = await records.read(parent.id);
    if (waiting === null || waiting.timeline !== undefined) return;
    const write = this.#outcomes.creationOf(id, outcomeIn(record), {
      expires: expiryAfter(parent.deadlineAt),
    });
    assertWritten([await records.client.write(write)]);
  }

  /** Returns whether an operator has retried a failed child. If not, it is cancelled, so that only its replacement runs. */
  async keepIfRetried(id: string): Promise<boolean> {
    const { value } = await this.#tracker.records.update(id, (record, view) =>
      record?.state === 'failed' ? cancelled(record, view) : undefined,
    );
    if (value === null || value.state === 'cancelled') return false;
    await this.#outcomes.deleteIf(id, NEW_VERSION);
    return true;
  }

  async cancel(journal: Journal): Promise<void> {
    await Promise.all(journal.openChildren.map(({ child }) => new TrackedJob(this.#tracker, child).cancel()));
  }

  async forget(journal: Journal): Promise<void> {
    await Promise.all([...journal.children].map((id) => this.#outcomes.deleteIf(id, NEW_VERSION)));
  }
}

function outcomeIn({ state, finishedAt = 0, result, exactResult, error }: JobRecord): ChildOutcome {
  return { finishedAt, result, exactResult, error: state === 'cancelled' ? CANCELLED : error };
}
