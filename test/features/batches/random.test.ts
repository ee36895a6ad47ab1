import { expect, it } from 'vitest';
import {
  FailJobException,
  OutcomeUnknown,
  ServerRefused,
  type StateStoreBackend,
} from '../../../lib/contract/index.js';
import type { Batch, BatchStatus, FlowEntry } from '../../../lib/features/batches/index.js';
import { sleep } from '../../../lib/internal/time.js';
import {
  FeatureFixture,
  firedBy,
  type Interceptor,
  memoryServers,
  type Servers,
} from '../../support/feature-fixture.js';
import { Random } from '../../support/random.js';
import { useVirtualTime } from '../../support/time.js';
import { type Handler, LabelledJob } from '../../support/worker/worker-fixture.js';

useVirtualTime();

const SEEDS = Array.from({ length: 30 }, (_, index) => index + 1);
/** Longer than the lease of a job, of a claim and of a due record. */
const REPAIR_MS = 6_000;

const job = (label: string) => new LabelledJob(label);
const CALLBACKS = { onSuccess: job('onSuccess'), onFailure: job('onFailure'), onFinish: job('onFinish') };
const never = new Promise<never>(() => undefined);

/** Collects the attempt with which each tracked job first succeeded. */
function watchSuccesses({ state }: Servers): Map<string, number> {
  const successes = new Map<string, number>();
  const store = (state as StateStoreBackend).stateStore();
  const write = store.write.bind(store);
  store.write = async (writes) => {
    const outcomes = await write(writes);
    for (const [index, { kind, name, put }] of writes.entries()) {
      const status = kind === 'job' && outcomes[index]?.status === 'applied' && put && JSON.parse(put.value);
      if (status?.state === 'succeeded' && !successes.has(name)) successes.set(name, status.attempts);
    }
    return outcomes;
  };
  return successes;
}

it.for(SEEDS)('a random batch or flow ends correctly after random faults (seed %i)', async (seed) => {
  const random = new Random(seed);
  const chance = (probability: number): boolean => random.chance(probability);
  const below = (limit: number): number => random.integer(0, limit - 1);
  let skippedMs = 0;
  let hasFaults = true;
  const servers = await memoryServers({ leaseSeconds: 1, clock: { now: () => Date.now() + skippedMs } });
  const successes = watchSuccesses(servers);
  const survivor = new FeatureFixture(servers);

  const isFlow = chance(0.6);
  const names = Array.from({ length: 1 + below(7) }, (_, index) => `m${index}`);
  const after = new Map(names.map((name, index) => [name, names.slice(0, index).filter(() => chance(0.4))]));
  const runsAnyway = new Set(names.filter(() => chance(0.2)));
  const entryOf = (name: string) =>
    chance(0.2)
      ? { chain: [job('step'), job(name)] }
      : { job: job(name), track: chance(0.3), maxAttempts: 2 };
  const nodeOf = (name: string): FlowEntry => ({
    ...entryOf(name),
    after: after.get(name) ?? [],
    runAnyway: runsAnyway.has(name),
  });
  const batch = await (isFlow
    ? survivor.queue.flow<string>(Object.fromEntries(names.map((name) => [name, nodeOf(name)])), CALLBACKS)
    : survivor.queue.batch(names.map(entryOf), CALLBACKS));

  const succeeded = new Set<string>();
  const problems: string[] = [];
  const callbackRuns: { label: string; id: string; attempts: number }[] = [];
  let statusAtSuccess: BatchStatus | null = null;
  const handlerOf =
    ({ queue }: FeatureFixture): Handler =>
    async (delivery, { label }) => {
      if (label === 'onSuccess') statusAtSuccess ??= await batch.status();
      if (label in CALLBACKS) {
        callbackRuns.push({ label, id: delivery.id, attempts: delivery.attempts });
        return label;
      }
      if (isFlow && !runsAnyway.has(label)) {
        const results = await delivery.results<Record<string, string>>();
        for (const name of after.get(label) ?? [])
          if (results[name] !== name) problems.push(`${label} ran without the result of ${name}`);
      }
      if (!isFlow && label !== 'added' && chance(0.3)) await queue.batch(delivery).add([job('added')]);
      if (hasFaults && chance(0.25)) throw chance(0.5) ? new Error('No.') : new FailJobException('No.');
      succeeded.add(label);
      return label;
    };
  survivor.handler = handlerOf(survivor);

  /** Its calls are delayed, refused or left without a response, until it is killed at one of them. */
  const startProcess = (): { fixture: FeatureFixture; isDead: boolean } => {
    const hop = async (): Promise<void> => {
      await sleep(chance(0.03) ? below(100) : below(2));
      started.isDead ||= hasFaults && chance(0.005);
      if (started.isDead) await never;
    };
    const intercept: Interceptor = async (name, call) => {
      if (!/^(store|settle|state\.)/.test(name)) return started.isDead ? never : call();
      const mayFail = hasFaults && name !== 'settle';
      await hop();
      if (mayFail && chance(0.03)) throw new ServerRefused('The server is busy.');
      const result = await call();
      await hop();
      if (mayFail && chance(0.03)) throw new OutcomeUnknown('The response was lost.');
      return result;
    };
    const started = { fixture: new FeatureFixture(servers, { intercept }), isDead: false };
    started.fixture.handler = handlerOf(started.fixture);
    return started;
  };

  const mayCancel = chance(0.15);
  const isReady = async () => (await servers.jobs.count('default')).ready > 0;
  const act = async (fixture: FeatureFixture, handle: Batch): Promise<unknown> => {
    if (chance(0.05)) return (skippedMs += REPAIR_MS);
    if (chance(0.04)) return handle.retry();
    if (chance(0.02)) return fixture.admin.failed.retryAll();
    if (mayCancel && chance(0.02)) return handle.cancel();
    if (chance(0.3)) return firedBy(fixture.connection);
    return (await isReady()) && fixture.worker({ crashAllowance: 100 }).processNext(0.01);
  };
  const processes = [startProcess(), startProcess(), startProcess()];
  for (let step = 0; step < 120; step += 1) {
    const place = below(processes.length);
    if (processes[place]?.isDead) processes[place] = startProcess();
    const { fixture } = processes[place]!;
    act(fixture, fixture.queue.batch(batch.id)).catch(() => undefined);
    await sleep(below(5));
  }
  hasFaults = false;
  for (const each of processes) each.isDead = true;

  const recover = async (): Promise<BatchStatus> => {
    for (let round = 0; round < 4; round += 1) {
      skippedMs += REPAIR_MS;
      await firedBy(survivor.connection);
      while (await isReady()) await survivor.worker({ crashAllowance: 100 }).processNext(1);
    }
    expect(await servers.jobs.count('default')).toMatchObject({ ready: 0, delayed: 0, reserved: 0 });
    return (await batch.status()) as BatchStatus;
  };
  const ended = await recover();
  expect(ended).toMatchObject({ pending: 0, state: expect.not.stringMatching('running') });
  expect((await batch.failed()).members).toHaveLength(ended.failed);
  await batch.retry();
  const last = await recover();
  await Promise.all([survivor, ...processes.map(({ fixture }) => fixture)].map((each) => each.stop()));

  expect(problems).toEqual([]);
  if (isFlow) expect(last.total).toBe(names.length);
  for (const callback of Object.keys(CALLBACKS)) {
    // A callback runs again only after an attempt that did not record its end.
    const runs = callbackRuns.filter(({ label }) => label === callback);
    const [id = '', ...otherIds] = new Set(runs.map((run) => run.id));
    expect([otherIds, new Set(runs.map(({ attempts }) => attempts)).size]).toEqual([[], runs.length]);
    if (runs.length > 0) expect(Math.max(...runs.map(({ attempts }) => attempts))).toBe(successes.get(id));
  }
  expect(callbackRuns.map(({ label }) => label)).toContain('onFinish');
  if (ended.state === 'cancelled') return;
  expect(last).toMatchObject({ state: 'succeeded', succeeded: last.total });
  expect([...succeeded]).toEqual(expect.arrayContaining(names));
  expect(statusAtSuccess).toEqual(last);
});
