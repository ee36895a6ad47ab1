import assert from 'node:assert/strict';
import {
  type Acquired,
  acquirePermits,
  type AcquireRequest,
  type LimitSettings,
  NO_PERMITS,
  paceOf,
  type StateStore,
  statusOfPermits,
} from '../../contract/index.js';
import { sleep } from '../../internal/time.js';
import { type ConformanceCase, topic } from './conformance-case.js';
import { at, expectSame } from './expect.js';
import type { Session } from './session.js';
import { HOUR_MS, stateStoreOf } from './state.cases.js';

const HOURLY = { rate: { max: 1, perSeconds: 3_600, burst: 3 } };

/** The record of one limited queue, under a kind that only this case uses. */
class Limit {
  readonly #store: StateStore;
  readonly #kind: string;
  readonly #limits: LimitSettings;

  constructor({ backend, queue }: Session, limits: LimitSettings) {
    this.#store = stateStoreOf(backend);
    this.#kind = queue;
    this.#limits = limits;
  }

  acquire(holder: string, request: Partial<AcquireRequest>): Promise<Acquired> {
    const defaults = { ...NO_PERMITS, limits: this.#limits, leaseMs: HOUR_MS, holder };
    return acquirePermits(this.#store, this.#kind, 'limit', { ...defaults, ...request });
  }

  async expect(
    holder: string,
    request: Partial<AcquireRequest>,
    expected: Partial<Acquired>,
  ): Promise<Acquired> {
    const acquired = await this.acquire(holder, request);
    expectSame({ ...acquired }, { ...acquired, ...expected }, `acquire(${JSON.stringify(request)})`);
    return acquired;
  }

  async status(): Promise<ReturnType<typeof statusOfPermits>> {
    const { now, records } = await this.#store.read(this.#kind, ['limit']);
    return statusOfPermits(at(records, 0), now, undefined);
  }
}

/** A harness may advance only the times of its jobs, so the time also really passes. */
async function pass(session: Session, seconds: number): Promise<void> {
  await Promise.all([session.pass(seconds), sleep(seconds * 1_000)]);
}

function permitCase(
  title: string,
  limits: LimitSettings,
  body: (limit: Limit, session: Session) => Promise<void>,
): ConformanceCase {
  return topic('state', { stateStore: true })(title, {}, (session) =>
    body(new Limit(session, limits), session),
  );
}

export const permitCases = [
  permitCase(
    'permits are granted up to the concurrency, until their holder releases them',
    { concurrency: 5 },
    async (limit) => {
      await limit.expect('a', { permits: 3 }, { permits: 3, heldBy: null });
      await limit.expect('b', { permits: 3 }, { permits: 2, heldBy: 'concurrency' });
      await limit.expect('a', { waiting: 3, starts: 3, permits: 1 }, { starts: 3, permits: 0 });
      expectSame(await limit.status(), { limits: { concurrency: 5 }, heldBy: 'concurrency' }, 'the status');
      await limit.expect('a', { running: 1 }, { heldBy: null });
      await limit.expect('b', { waiting: 2, permits: 9 }, { permits: 2 });
    },
  ),
  permitCase('simultaneous requests never exceed a limit', { concurrency: 7, ...HOURLY }, async (limit) => {
    const all = (request: Partial<AcquireRequest>) =>
      Promise.all([...'abcdefghijkl'].map((holder) => limit.acquire(holder, request)));
    const permits = (await all({ permits: 1, aheadMs: 100 * HOUR_MS })).filter((each) => each.permits > 0);
    const starts = (await all({ waiting: 1, starts: 1 })).filter((each) => each.starts > 0);
    expectSame([permits.length, starts.length], [7, 3], 'the granted permits and starts');
  }),
  permitCase(
    'a permit expires unless it is renewed, and its job then cannot start',
    { concurrency: 2 },
    async (limit, session) => {
      await limit.expect('renewed', { permits: 1, leaseMs: 100 }, { permits: 1 });
      await limit.acquire('renewed', { running: 1 });
      await limit.expect('frozen', { permits: 1, leaseMs: 100 }, { permits: 1 });
      await pass(session, 0.2);
      await limit.expect('next', { permits: 2 }, { permits: 1 });
      await limit.expect('next', { waiting: 1, starts: 1 }, { starts: 1 });
      await limit.expect('frozen', { waiting: 1, starts: 1 }, { starts: 0 });
    },
  ),
  permitCase(
    'a request that arrives after a later one releases no permit',
    { concurrency: 1 },
    async (limit) => {
      await limit.acquire('a', { serial: 2, running: 1 });
      await limit.acquire('a', { serial: 1 });
      await limit.expect('b', { permits: 1 }, { permits: 0 });
    },
  ),
  permitCase(
    'only starts use up a rate, and no permit is granted long before its start',
    HOURLY,
    async (limit) => {
      await limit.expect('idle', { permits: 9 }, { permits: 3, heldBy: 'rate', waitMs: 0 });
      await limit.acquire('idle', {});
      const { waitMs } = await limit.expect('a', { waiting: 4, starts: 4 }, { starts: 3 });
      assert.ok(waitMs > HOUR_MS - 60_000 && waitMs <= HOUR_MS, 'The next start must be one interval away.');
      await limit.expect('a', { permits: 9, aheadMs: HOUR_MS / 2 }, { permits: 0, heldBy: 'rate' });
      await limit.expect('a', { permits: 9, aheadMs: HOUR_MS * 2 }, { permits: 2 });
    },
  ),
  permitCase('a refund returns the starts that the rate has not refilled', HOURLY, async (limit) => {
    const { now } = await limit.expect('a', { waiting: 3, starts: 3 }, { starts: 3 });
    if (now === undefined) return;
    await limit.expect(
      'a',
      { waiting: 3, starts: 3, refund: { count: 2, since: now - HOUR_MS } },
      { starts: 1 },
    );
  }),
  permitCase(
    'the pace of a rate replaces its burst and its interval',
    { rate: { ...HOURLY.rate, pace: { ...paceOf(1, 7_200), graceMs: HOUR_MS } } },
    async (limit) => {
      const { waitMs } = await limit.expect('a', { waiting: 3, starts: 3 }, { starts: 1 });
      assert.ok(waitMs > 2 * HOUR_MS, 'The wait after the first start must be the interval of the pace.');
    },
  ),
  permitCase(
    'the grace of a pace makes up for a late start',
    { rate: { ...HOURLY.rate, pace: { intervalMs: 50, burst: 1, graceMs: HOUR_MS } } },
    async (limit, session) => {
      await limit.expect('a', { waiting: 1, starts: 1 }, { starts: 1 });
      await pass(session, 0.2);
      await limit.expect('a', { waiting: 1, starts: 1 }, { starts: 1, waitMs: 0 });
    },
  ),
  permitCase('a rate refills over time, also after it was raised', HOURLY, async (limit, session) => {
    await limit.expect('a', { waiting: 3, starts: 3 }, { starts: 3 });
    const limits = { rate: { max: 30, perSeconds: 1, burst: 2 } };
    await limit.acquire('a', { limits });
    await pass(session, 0.2);
    await limit.expect('a', { limits, waiting: 9, starts: 9 }, { starts: 2 });
  }),
  permitCase(
    'a pause grants nothing until it ends, and is never shortened',
    { concurrency: 9 },
    async (limit, session) => {
      await limit.acquire('', { limits: null, pauseMs: 100 });
      await pass(session, 0.2);
      await limit.expect('a', { permits: 1 }, { permits: 1 });
      await limit.acquire('', { limits: null, pauseMs: HOUR_MS });
      await limit.acquire('', { limits: null, pauseMs: 1 });
      expectSame(await limit.status(), { limits: { concurrency: 9 }, heldBy: 'paused' }, 'the status');
      const { waitMs } = await limit.expect(
        'a',
        { waiting: 1, starts: 1, permits: 1 },
        { starts: 0, permits: 0 },
      );
      assert.ok(waitMs > HOUR_MS - 60_000, 'The wait must last until the pause ends.');
    },
  ),
];
