import * as v from 'valibot';
import { InvalidQueueArgumentException } from '../../contract/index.js';
import { endsWithin } from '../../internal/deadline.js';
import { Ticker } from '../../internal/time.js';
import { DeliveryData, type Feature, type QueueConnection } from '../../queue/index.js';
import { ABSENT, Records, type RecordView, timerPrefix } from '../../state/index.js';
import type { WorkerContext, WorkerFeature } from '../../worker/index.js';
import {
  type ClassFilter,
  Outages,
  type OutputHooks,
  type OutputOptions,
  type Tracker,
} from '../tracking/index.js';
import { Pages } from './pages.js';
import { hasOutputKept, readOutput } from './reader.js';
import { OutputWriter } from './writer.js';

export const OUTPUT_PREFIX = timerPrefix('output');

/** A piece waits for one tick of each at most. All jobs of a process share these ticks, and with them their requests. */
const TICK_MS = { write: 40, read: 25 };
/** The time between the checks of a head doubles, within these bounds. A short retention lowers the first. */
const CHECK_MS = { first: 600_000, longest: 6 * 3_600_000 };
/** `complete()` waits this long for the buffer. Its transaction may hold the lock or the connection that the write needs. */
const BEFORE_COMMIT_MS = 250;

const WRITER = new DeliveryData<OutputWriter>();

/** The stored form, as JSON. */
interface Head {
  readonly checkInMs: number;
  /** By the name of the step, which is empty for a job without steps. */
  readonly attempts: readonly (readonly [step: string, attempt: number])[];
}

/** The output of one connection's jobs. `pages.ts` describes its records. */
export class Outputs implements WorkerFeature, OutputHooks {
  readonly pages: Pages;
  readonly readTicks = new Ticker(TICK_MS.read);
  readonly #writeTicks = new Ticker(TICK_MS.write);
  readonly #heads: Records<Head>;
  readonly #connection: QueueConnection;

  constructor(readonly tracker: Tracker) {
    const { connection } = tracker;
    const client = () => connection.state('The output of a job');
    this.#connection = connection;
    this.pages = new Pages(client);
    this.#heads = new Records<Head>(client, {
      kind: connection.timers.kind,
      prefix: OUTPUT_PREFIX,
      schema: v.object({ checkInMs: v.number(), attempts: v.array(v.unknown()) }),
      storage: ({ checkInMs }) => ({ due: { inMs: checkInMs } }),
    });
    connection.timers.on(OUTPUT_PREFIX, this.#heads, (id, view) => this.#check(id, this.#heads.viewOf(view)));
  }

  inWorker(worker: WorkerContext): Feature {
    const { pages, tracker } = this;
    const outages = new Outages(this.#connection, worker);
    const parts = { pages, tracker, outages, ticks: this.#writeTicks, begin: this.#begin.bind(this) };
    return {
      write(delivery, data) {
        const { track, class: name } = delivery.job.body;
        if (track === undefined || track.isTemporary) {
          throw new InvalidQueueArgumentException(
            `write(): job ${name} is not tracked, so nothing could read its output. Add \`track: true\` to the job.`,
          );
        }
        const writer = WRITER.get(delivery) ?? new OutputWriter(parts, delivery);
        WRITER.set(delivery, writer);
        return writer.write(data);
      },
      async beforeCommit(delivery) {
        const writer = WRITER.get(delivery);
        if (writer) await endsWithin(BEFORE_COMMIT_MS, writer.flush());
      },
      afterRun: (delivery, verdict) => WRITER.get(delivery)?.close(verdict),
    };
  }

  read<Data>(id: string, options: OutputOptions, filter: ClassFilter | undefined) {
    return readOutput<Data>(this, id, options, filter);
  }

  /** A reader learns of a deletion from the status, so that must go first. After a crash in between, the head finishes the work. */
  async deleteUnlessKept(id: string): Promise<void> {
    const { pages, tracker } = this;
    if (!(await pages.client.mayHaveAny(pages.kind, id))) return;
    if (!hasOutputKept(await tracker.records.findEarly(id))) await pages.trim(id, 0);
  }

  /** Counts a further attempt of a step, or of the job if `step` is empty. */
  async #begin(id: string, step: string, retentionSeconds: number) {
    const firstMs = Math.ceil(Math.min(Math.max(retentionSeconds * 1_000, 1_000), CHECK_MS.first));
    const { facts: before } = await this.#heads.decide(
      id,
      ({ value }) => value,
      (head) => {
        const attempts = new Map(head?.attempts);
        attempts.set(step, (attempts.get(step) ?? 0) + 1);
        return { checkInMs: firstMs, ...head, attempts: [...attempts] };
      },
      ABSENT,
    );
    return { attempt: (new Map(before?.attempts).get(step) ?? 0) + 1, isFirst: before === null };
  }

  async #check(id: string, view: RecordView<Head>): Promise<void> {
    if (hasOutputKept(await this.tracker.records.findEarly(id))) {
      const later = (head: Head | null) =>
        head ? { ...head, checkInMs: Math.min(2 * head.checkInMs, CHECK_MS.longest) } : undefined;
      await this.#heads.update(id, later, view);
    } else {
      await this.pages.trim(id, 0);
      // A retry that has begun to write since has changed the version, and keeps its head.
      await this.#heads.deleteIf(id, view.record?.version ?? '');
    }
  }
}
