import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type Batch,
  type BatchOptions,
  PushManyException,
  type Queue,
  type QueueSchedules,
  QueueServerException,
} from '@kinetis/nestjs-queue';
import { Random } from '../../support/random.js';
import { type CallEntry, KEYED_CALLS } from '../history/entries.js';
import { type HistoryWriter, nowUs } from '../history/history-writer.js';
import { faultVariable, type FeatureSetup, runHistory } from './fault-environment.js';
import {
  FEATURE_QUEUE,
  type FeaturePlan,
  type FeatureRole,
  WORKFLOW_ENDINGS,
  type WorkflowEnding,
} from './feature-plan.js';
import { FeatureJob, SteppedJob } from './feature.job.js';
import { WorkflowJob } from './workflow.job.js';

const RETRY_MS = 50;
/** Each kind of call is made at least and at most this often. */
const ROUNDS = { least: 4, most: 36 };
/** A workflow takes about six deliveries, so there are fewer of them. */
const MAX_WORKFLOWS = 12;
const MAX_BACKLOG = 10;
const MEMBERS = 4;
const ENDINGS = ['retried', 'succeeds', 'fails', 'cancelled'] as const;

interface Database {
  exec(statement: string): unknown;
  close(): void;
}

type Call = Pick<CallEntry, 'call' | 'of' | 'step' | 'id' | 'ending' | 'workflow'>;

/** Uses every feature, again and again, until the run's faults are over. It records each call. */
export class FeatureLoad {
  readonly #random = new Random(Number(faultVariable('FAULT_SEED')));

  constructor(
    private readonly queue: Queue,
    private readonly schedules: QueueSchedules,
    private readonly history: HistoryWriter,
    private readonly setup: FeatureSetup,
  ) {}

  async run(): Promise<void> {
    const job = FeatureJob.of(this.#plan('scheduled', 'schedule'));
    await this.#insist({ call: 'schedule', of: 'schedule' }, async () => {
      await this.schedules.upsert('schedule', { everySeconds: 1, overlap: 'skip', job });
    });
    await Promise.all([
      this.#repeat(700, (round) => this.#track(`job-${round}`, round)),
      this.#repeat(1_800, (round) => this.#batch(`batch-${round}`, round)),
      this.#repeat(1_800, (round) => this.#flow(`flow-${round}`, round)),
      this.#repeat(1_800, (round) => this.#workflow(`workflow-${round}`, round), MAX_WORKFLOWS),
      this.#repeat(250, (round) => this.#debounce('steady-key', round, false)),
      this.#repeat(500, (round) => this.#debounce('cancelled-key', round, true)),
      this.#contend('key-without-steps', 0),
      this.#contend('key-with-steps', 1),
      this.#contend('key-with-some-steps', 0.5),
      this.setup.outbox && this.#repeat(800, (round) => this.#relay(`outbox-${round}`, round)),
    ]);
    await this.#insist({ call: 'schedule', of: 'schedule' }, () => this.schedules.remove('schedule'));
  }

  async #repeat(
    longestPauseMs: number,
    step: (round: number) => Promise<unknown>,
    most = ROUNDS.most,
  ): Promise<void> {
    const isOver = (): boolean => runHistory().includes('"kind":"faults-over"');
    for (let round = 0; round < ROUNDS.least || (round < most && !isOver()); round += 1) {
      if (round < ROUNDS.least || !(await this.#hasBacklog())) await step(round);
      await sleep(this.#random.integer(0, longestPauseMs));
    }
  }

  /** Every third job is cancelled, while it is delayed, waiting or running, or after it has finished. */
  async #track(of: string, round: number): Promise<void> {
    const act = ([undefined, 'throws-once', undefined, 'fails', undefined] as const)[round % 5];
    const job = FeatureJob.of({ ...this.#plan('tracked', of), act });
    const options = { track: true, delaySeconds: round % 9 === 0 ? 1 : 0 };
    const id = await this.#call({ call: 'track', of }, () => this.queue.push(job, options));
    if (typeof id !== 'string' || round % 3 !== 0) return;
    await sleep(this.#random.integer(0, 100));
    await this.#cancel(of, id);
  }

  /** These jobs come first, so on a slow machine they could keep the plain ones from starting until the run gives up. */
  #hasBacklog(): Promise<boolean> {
    return this.queue.counts(FEATURE_QUEUE).then(
      ({ ready }) => ready > MAX_BACKLOG,
      () => false,
    );
  }

  async #workflow(of: string, round: number): Promise<void> {
    const endings = Object.keys(WORKFLOW_ENDINGS) as WorkflowEnding[];
    const ending = endings[round % endings.length] ?? 'succeeds';
    const job = new WorkflowJob(JSON.stringify({ of, ending, durationMs: this.#random.integer(2, 80) }));
    const id = await this.#call({ call: 'workflow', of, workflow: ending }, () => this.queue.push(job));
    if (typeof id !== 'string' || ending !== 'races-cancel') return;
    await sleep(this.#random.integer(0, 1_000));
    await this.#cancel(of, id);
  }

  #batch(of: string, round: number): Promise<void> {
    return this.#together(of, round, (member, options) =>
      this.queue.batch(
        Array.from({ length: MEMBERS }, (_, step) => member(step)),
        options,
      ),
    );
  }

  #flow(of: string, round: number): Promise<void> {
    return this.#together(of, round + 1, (member, options) =>
      this.queue.flow(
        {
          first: member(0),
          left: { job: member(1, ['first']), after: ['first'] },
          right: { job: member(2, ['first']), after: ['first'] },
          last: { job: member(3, ['left', 'right']), after: ['left', 'right'] },
        },
        options,
      ),
    );
  }

  /** Creates a batch or a flow. If one of its members is to fail, that is the second. */
  async #together(
    of: string,
    round: number,
    create: (
      member: (step: number, after?: readonly string[]) => FeatureJob,
      options: Pick<BatchOptions, 'track' | 'onSuccess' | 'onFailure' | 'onFinish'>,
    ) => Promise<Batch>,
  ): Promise<void> {
    const ending = ENDINGS[round % ENDINGS.length] ?? 'succeeds';
    const track = round % 3 === 1;
    const failure = ({ fails: 'fails', retried: 'fails-until-retry' } as const)[ending as 'fails'];
    const member = (step: number, after?: readonly string[]): FeatureJob =>
      FeatureJob.of({
        ...this.#plan(track ? 'tracked-member' : 'member', of, step),
        act: step === 1 ? failure : undefined,
        ...(after && { after }),
      });
    const options = {
      track,
      onSuccess: FeatureJob.of(this.#plan('onSuccess', of)),
      onFailure: FeatureJob.of({
        ...this.#plan('onFailure', of),
        act: ending === 'retried' ? 'retries' : undefined,
      }),
      onFinish: FeatureJob.of(this.#plan('onFinish', of)),
    };
    const call = { call: 'batch', of, step: MEMBERS, ending } as const;
    const id = await this.#call(call, async () => (await create(member, options)).id);
    if (typeof id !== 'string' || ending !== 'cancelled') return;
    await sleep(this.#random.integer(0, 100));
    await this.#call({ call: 'cancel', of, id }, () => this.queue.batch(id).cancel());
  }

  /** A cancellation is always followed by another push, so the last arguments of each key must run. */
  async #debounce(key: string, round: number, cancels: boolean): Promise<void> {
    const push = (step: number) => {
      const job = FeatureJob.of({
        ...this.#plan('debounced', key, step),
        durationMs: this.#random.integer(cancels ? 700 : 100, 1_200),
      });
      const debounce = { key, seconds: 0.1, maxWaitSeconds: 0.5 };
      return this.#insist({ call: 'debounce', of: key, step }, () => this.queue.push(job, { debounce }));
    };
    const id = await push(2 * round);
    if (!cancels || typeof id !== 'string') return;
    await sleep(this.#random.integer(200, 1_200));
    await this.#cancel(key, id);
    await push(2 * round + 1);
  }

  /** Drops, joins and replaces on one unique key. The last push is accepted only when the key is free. */
  async #contend(uniqueKey: string, shareWithSteps: number): Promise<void> {
    let step = 0;
    const push = (onDuplicate: (typeof KEYED_CALLS)[number]) => {
      step += 1;
      const hasSteps = this.#random.chance(shareWithSteps);
      const track = hasSteps || onDuplicate === 'replace' || this.#random.chance(0.5);
      const plan = this.#plan(track ? 'keyed' : 'untracked-keyed', uniqueKey, step);
      const durationMs = this.#random.integer(2, hasSteps ? 150 : 500);
      const job = new (hasSteps ? SteppedJob : FeatureJob)(JSON.stringify({ ...plan, durationMs }));
      return this.#call(
        { call: onDuplicate, of: uniqueKey, step },
        async () => (await this.queue.push(job, { uniqueKey, onDuplicate, track })) ?? false,
      );
    };
    await this.#repeat(600, () => push(this.#random.pick(KEYED_CALLS)));
    while (typeof (await push('drop')) !== 'string') await sleep(4 * RETRY_MS);
  }

  /** Pushes in a transaction of the outbox's database. Every third one is rolled back. */
  async #relay(of: string, round: number): Promise<void> {
    const Sqlite = createRequire(import.meta.url)('better-sqlite3') as new (...args: unknown[]) => Database;
    const transaction = new Sqlite(this.setup.outbox?.file, { timeout: 0 });
    const commits = round % 3 !== 2;
    try {
      while (!begins(transaction)) await sleep(RETRY_MS);
      await this.#call({ call: commits ? 'commit' : 'rollback', of }, async () => {
        const job = FeatureJob.of(this.#plan('tracked', of));
        const id = await this.queue.push(job, { track: true, transaction });
        transaction.exec(commits ? 'commit' : 'rollback');
        return id;
      });
    } finally {
      transaction.close();
    }
  }

  async #cancel(of: string, id: string): Promise<void> {
    await this.#call({ call: 'cancel', of, id }, () => this.queue.job(id).cancel());
  }

  #plan(role: FeatureRole, of: string, step = 0): FeaturePlan {
    const durationMs = this.#random.chance(0.2)
      ? this.#random.integer(100, 300)
      : this.#random.integer(2, 30);
    return { role, of, step, durationMs };
  }

  /** Returns what the call returned, or null if it threw. */
  async #call(call: Call, send: () => Promise<string | boolean | null | void>) {
    const fromUs = nowUs();
    try {
      const returned = (await send()) ?? true;
      this.history.write({ kind: 'call', ...call, fromUs, returned });
      return returned;
    } catch (error) {
      this.history.write({ kind: 'call', ...call, fromUs, error: String(error) });
      if (error instanceof QueueServerException || error instanceof PushManyException) return null;
      this.history.write({ kind: 'defect', text: `${call.call} of ${call.of}: ${String(error)}` });
      return false;
    }
  }

  /** Repeats a call that is safe to repeat, until it returns. */
  async #insist(call: Call, send: () => Promise<string | boolean | null | void>) {
    for (;;) {
      const returned = await this.#call(call, send);
      if (returned !== null) return returned;
      await sleep(RETRY_MS);
    }
  }
}

/** Returns false while another connection writes. */
function begins(database: Database): boolean {
  try {
    database.exec('begin immediate');
    return true;
  } catch (error) {
    if (String((error as { code?: unknown }).code).startsWith('SQLITE_BUSY')) return false;
    throw error;
  }
}
