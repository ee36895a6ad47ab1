// Random keyed pushes in transactions, while two workers run. The seed fixes the calls, but not the timing of the workers, so
// each check holds for any timing.
/* oxlint-disable vitest/no-standalone-expect -- The test at the end calls the methods of Scenario. */
import { expect, it } from 'vitest';
import { deferred, eventually } from '../../support/eventually.js';
import { firedBy } from '../../support/feature-fixture.js';
import { LONG } from '../../support/long.js';
import { Random } from '../../support/random.js';
import { job } from '../../support/site.js';
import { type Database, describeOnServers, Workflow } from './database.js';

const SEEDS = Array.from({ length: LONG ? 40 : 10 }, (_, index) => index + 1);
const ROUNDS = LONG ? 12 : 6;
const KINDS = ['plain', 'steps', 'mixed', 'ordered'] as const;

interface Push {
  readonly key: string;
  readonly onDuplicate: 'drop' | 'join' | 'replace';
  readonly hasSteps: boolean;
  readonly entry: any;
  /** Its job does not end until the test lets it. */
  readonly gate: ReturnType<typeof deferred<void>> | null;
  /** For each start of its job, how many commits had begun. */
  readonly starts: number[];
  id?: string | null;
  isStored?: boolean;
  mustSucceed?: boolean;
}

class Scenario {
  readonly #pushes: Push[] = [];
  /** The model: the job that has each key. */
  #owners = new Map<string, Push>();
  readonly #running = new Set<string>();
  readonly #overlaps: string[] = [];
  #commits = 0;

  constructor(
    readonly database: Database,
    readonly random: Random,
  ) {
    for (const worker of [database.process(), database.process()]) {
      worker.handler = async (delivery, { label }) => {
        const push = this.#pushes[Number(label)];
        if (!push.hasSteps) return this.#work(push, push.gate?.promise);
        await delivery.steps.run('work', () => this.#work(push));
        if (push.gate) await delivery.steps.waitFor('go');
      };
      worker.start({ queues: ['default', 'ordered'], concurrency: 10 });
    }
  }

  /** One transaction with several calls. Each returns what the model says. */
  async pushInTurn(): Promise<void> {
    const owners = new Map(this.#owners);
    const stored: Push[] = [];
    const transaction = await this.database.begin();
    for (let calls = this.random.pick([1, 1, 2]); calls > 0; calls -= 1) {
      const pushes = Array.from({ length: 5 }, () =>
        this.#newPush(this.random.pick(KINDS), this.random.pick(['drop', 'join', 'replace'])),
      );
      await this.#push(pushes, transaction);
      stored.push(...pushes.filter((push) => this.#checkReply(push, owners)));
    }
    if (!(await this.#end(transaction, stored))) return;
    const replaced = [...this.#owners.values(), ...stored].filter((push) => owners.get(push.key) !== push);
    for (const { gate } of replaced) gate.resolve();
    this.#owners = owners;
  }

  /** A second transaction repeats new keys before the first has ended. */
  async repeatAtOnce(): Promise<void> {
    const keys = KINDS.map((kind) => `${kind} ${this.#pushes.length}`);
    const [first, second] = [0, 1].map(() =>
      keys.map((key) => this.#newPush(key, this.random.pick(['drop', 'join']))),
    );
    const [one, other] = [await this.database.begin(), await this.database.begin()];
    await this.#push(first, one);
    const [isCommitted] = await Promise.all([this.#end(one, first), this.#push(second, other)]);
    const owners = new Map(isCommitted ? first.map((push) => [push.key, push]) : []);
    await this.#end(
      other,
      second.filter((push) => this.#checkReply(push, owners)),
    );
    await this.#finish([...owners.values()].filter(({ isStored }) => isStored));
  }

  /** Three transactions replace every key, and end in any order. */
  async replaceOutOfOrder(): Promise<void> {
    await this.finishOwners();
    const open = [];
    while (open.length < 3) {
      const pushes = KINDS.map((key) => this.#newPush(key, 'replace', null));
      const transaction = await this.database.begin();
      await this.#push(pushes, transaction);
      open.push({ pushes, transaction });
    }
    const all: Push[] = open.flatMap(({ pushes }) => pushes);
    while (open.length > 0) {
      const [{ pushes, transaction }] = open.splice(open.indexOf(this.random.pick(open)), 1);
      await this.#end(transaction, pushes);
      await this.random.pick([
        () => undefined,
        () => firedBy(this.database.main.connection),
        () => this.#untilEnded(pushes),
      ])();
    }
    await this.#untilEnded(all);
    for (const key of KINDS) {
      const stored = all.filter((push) => push.key === key && push.isStored);
      if (stored.length === 0) continue;
      stored.at(-1).mustSucceed = true;
      expect(
        stored.flatMap(({ starts }) => starts),
        `a start of "${key}" after the last commit`,
      ).toContain(this.#commits);
    }
  }

  async finishOwners(): Promise<void> {
    await this.#finish([...this.#owners.values()]);
    this.#owners.clear();
  }

  async checkRuns(): Promise<void> {
    await this.#untilEnded(this.#pushes);
    expect(this.#overlaps).toEqual([]);
    expect(this.#pushes.filter(({ starts, isStored }) => starts.length > (isStored ? 1 : 0))).toEqual([]);
    const winners = this.#pushes.filter(({ mustSucceed }) => mustSucceed);
    const states = await this.database.statesOf(winners.map(({ id }) => id));
    expect(winners.filter((_, index) => states[index] !== 'succeeded')).toEqual([]);
  }

  #newPush(key: string, onDuplicate: Push['onDuplicate'], gate: Push['gate'] = deferred()): Push {
    const hasSteps = key.startsWith('steps') || (key.startsWith('mixed') && this.random.pick([true, false]));
    const label = String(this.#pushes.length);
    const place = key.startsWith('ordered') && { queue: 'ordered', group: key };
    const entry = {
      job: hasSteps ? new Workflow(label) : job(label),
      uniqueKey: key,
      onDuplicate,
      track: true,
      ...place,
    };
    this.#pushes.push({ key, onDuplicate, hasSteps, entry, gate, starts: [] });
    return this.#pushes.at(-1);
  }

  async #push(pushes: readonly Push[], transaction: unknown): Promise<void> {
    const ids = await this.database.queue.pushMany(
      pushes.map(({ entry }) => entry),
      { transaction },
    );
    for (const [index, push] of pushes.entries()) push.id = ids[index];
  }

  /** Returns whether the push has become the owner of its key. */
  #checkReply(push: Push, owners: Map<string, Push>): boolean {
    const { id, key, onDuplicate } = push;
    const what = `the id of a ${onDuplicate} of "${key}"`;
    if (owners.has(key) && onDuplicate !== 'replace') {
      expect(id, what).toBe(onDuplicate === 'join' ? owners.get(key).id : null);
      return false;
    }
    expect(
      [null, ...this.#pushes.slice(0, this.#pushes.indexOf(push)).map((each) => each.id)],
      what,
    ).not.toContain(id);
    owners.set(key, push);
    return true;
  }

  /** Returns whether the transaction has committed. */
  async #end(transaction, stored: readonly Push[]): Promise<boolean> {
    const commits = this.random.pick([true, true, true, false]);
    for (const push of stored) push.isStored = commits;
    if (commits) this.#commits += 1;
    await (commits ? transaction.commit() : transaction.rollback());
    return commits;
  }

  async #work({ key, starts }: Push, until?: Promise<void>): Promise<void> {
    starts.push(this.#commits);
    if (this.#running.has(key)) this.#overlaps.push(key);
    this.#running.add(key);
    await (until ?? this.database.queue.size());
    this.#running.delete(key);
  }

  async #finish(pushes: readonly Push[]): Promise<void> {
    for (const push of pushes) {
      push.mustSucceed = true;
      push.gate.resolve();
      if (push.hasSteps) await this.database.queue.job(push.id).signal('go');
    }
    await this.#untilEnded(pushes);
  }

  #untilEnded(pushes: readonly Push[]): Promise<void> {
    const ids = pushes.filter(({ isStored }) => isStored).map(({ id }) => id);
    return eventually('the end of the jobs', async () => {
      await firedBy(this.database.main.connection);
      return (await this.database.statesOf(ids)).every((state) => state !== 'waiting' && state !== 'running');
    });
  }
}

describeOnServers('random keyed pushes in transactions', (open) => {
  it.for(SEEDS)('agree with a model (seed %i)', { tags: ['release'] }, async (seed) => {
    const random = new Random(seed);
    const scenario = new Scenario(await open(), random);
    const actions = [
      'pushInTurn',
      'pushInTurn',
      'pushInTurn',
      'repeatAtOnce',
      'replaceOutOfOrder',
      'finishOwners',
    ] as const;
    for (let round = 0; round < ROUNDS; round += 1) await scenario[random.pick(actions)]();
    await scenario.replaceOutOfOrder();
    await scenario.checkRuns();
  });
});
