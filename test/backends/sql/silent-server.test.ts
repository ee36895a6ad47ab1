// @module-tag release
// @module-tag versions
// The tests wait for real timeouts.
import { Socket } from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { SqlBackend } from '../../../lib/backends/sql/sql.backend.js';
import { blockEventLoop, stopTimers } from '../../support/time.js';
import { MANUAL_TIMEOUT_MS } from '../../support/manual-timeouts.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { isTested } from '../../support/servers.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { describeWithEachDriver, driverNamed, type ServerDriver } from '../../support/sql/servers.js';
import { TcpProxy } from '../../support/network/tcp-proxy.js';

const WAIT = { timeoutMs: 1, signal: new AbortController().signal, limit: 1 };
const PATIENT = { commandTimeoutMs: MANUAL_TIMEOUT_MS, acquireTimeoutMs: 600_000, leaseSeconds: 3_600 };
const APPLIED = [{ status: 'applied' }];

/** A database behind a proxy that can act on the first request that matches, before it is passed on. */
async function watchedDatabase(driver: ServerDriver) {
  const direct = await newQueueDatabase(driver);
  let awaited: { readonly pattern: RegExp; act(): void } | undefined;
  let isSilent = false;
  const proxy = await TcpProxy.open({
    ...driver.address,
    relay: ({ client, server }) => ({
      fromClient(chunk) {
        if (awaited?.pattern.test(chunk.toString('latin1')) === true) {
          const { act } = awaited;
          awaited = undefined;
          act();
        }
        if (!isSilent) server.write(chunk);
      },
      fromServer: (chunk) => void client.write(chunk),
    }),
  });
  onTestFinished(() => proxy.close());
  const on = (pattern: RegExp, act: () => void = () => undefined): Promise<void> =>
    new Promise((resolve) => (awaited = { pattern, act: () => resolve(act()) }));
  const silence = (): void => {
    isSilent = true;
    proxy.stall();
  };
  return { connection: { ...direct, host: '127.0.0.1', port: proxy.port }, proxy, on, silence };
}

type Watched = Awaited<ReturnType<typeof watchedDatabase>>;
type Scene = (backend: SqlBackend, watched: Watched) => Promise<unknown>;

/** Returns the sockets of this process that connect to a port from now on. */
function socketsTo(port: number): () => Socket[] {
  const spy = vi.spyOn(Socket.prototype, 'connect');
  onTestFinished(() => spy.mockRestore());
  const isToPort = (index: number): boolean => JSON.stringify(spy.mock.calls[index]).includes(String(port));
  return () => (spy.mock.contexts as Socket[]).filter((_, index) => isToPort(index));
}

/** Advances the fake timers in small steps, so that timers which are set on the way fire too. */
async function advance(ms: number): Promise<void> {
  for (let passed = 0; passed < ms; passed += 100) {
    await vi.advanceTimersByTimeAsync(100);
    await nextIteration();
  }
}

async function expectClosed(driver: ServerDriver, scene: Scene): Promise<void> {
  const watched = await watchedDatabase(driver);
  const sockets = socketsTo(watched.proxy.port);
  const backend = await openBackend({ connection: watched.connection, ...PATIENT });
  stopTimers();
  await scene(backend, watched);
  let isClosed = false;
  void backend.close().then(() => (isClosed = true));
  await advance(10_000);
  expect(sockets()).not.toEqual([]);
  const open = sockets().filter(({ destroyed }) => !destroyed).length;
  expect({ isClosed, open, timers: vi.getTimerCount() }).toEqual({ isClosed: true, open: 0, timers: 0 });
}

describeWithEachDriver('close() with a silent server', (driver) => {
  it.each<[string, Scene]>([
    [
      'logs in',
      (backend, { on, silence }) => {
        void backend.store([newJob()]);
        return on(/kinetis_test_/, silence);
      },
    ],
    [
      'is idle',
      async (backend, { silence }) => {
        await backend.count('mail');
        silence();
      },
    ],
    [
      'waits for a response',
      (backend, { on, silence }) => {
        void backend.store([newJob()]);
        return on(/insert into/, silence);
      },
    ],
  ])('ends and leaves no socket or timer while a connection %s', (_, scene) => expectClosed(driver, scene));
});

describe.runIf(isTested('postgres'))('a silent LISTEN connection', () => {
  const driver = driverNamed('postgresql');

  it('does not delay close()', () =>
    expectClosed(driver, (backend, { on, silence }) => {
      void backend.waitForWork(['mail'], WAIT);
      return on(/listen /, silence);
    }));

  it('is replaced', async () => {
    const { connection, proxy, on } = await watchedDatabase(driver);
    const sockets = socketsTo(proxy.port);
    const backend = await openBackend({ connection, ...PATIENT });
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] });
    onTestFinished(() => void vi.useRealTimers());
    await backend.reserve(['mail'], 1);
    // The listener ends this wait when it starts to listen.
    await backend.waitForWork(['mail'], WAIT);
    const silent = sockets().at(-1);
    proxy.halfOpen('stay');
    const listensAgain = on(/listen /);
    const isOpen = (): boolean => silent?.destroyed === false;
    for (let seconds = 0; seconds < 30 && isOpen(); seconds += 1) await advance(1_000);
    expect(isOpen()).toBe(false);
    await advance(2_000);
    await listensAgain;
  });
});

describeWithEachDriver('a blocked event loop', (driver) => {
  /** Makes the process see a long block at once: the clock jumps, and every overdue timer fires before a socket is read. */
  function block(ms: number): void {
    const now = performance.now.bind(performance);
    const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() + ms);
    onTestFinished(() => spy.mockRestore());
    // A timer that an overdue one sets starts after the block.
    const set = setTimeout;
    vi.stubGlobal('setTimeout', (run: () => void, delay = 0) => set(run, delay + ms));
    vi.advanceTimersByTime(ms);
    vi.unstubAllGlobals();
  }

  it.each([
    ['logs in', /kinetis_test_/],
    ['waits for a response', /select/],
  ])('is no timeout while a connection %s', async (_, pattern) => {
    const { connection, on } = await watchedDatabase(driver);
    const backend = await openBackend({ connection });
    stopTimers();
    const blocked = on(pattern, () => block(100_000));
    expect(await backend.count('mail')).toMatchObject({ ready: 0 });
    await blocked;
  });

  it('repeats a transaction that the server has ended in the meantime', async () => {
    const { connection, proxy, on } = await watchedDatabase(driver);
    const backend = await openBackend({ connection });
    await backend.store([newJob()]);
    const [item] = await backend.reserve(['mail'], 1);
    stopTimers();
    const blocked = on(/delete /, () => {
      block(40_000);
      proxy.cut();
    });
    const followUps = [newJob({ queue: 'next' })];
    expect(await backend.settle([{ operation: 'ack', receipt: item?.receipt, followUps }])).toEqual(APPLIED);
    await blocked;
    expect(await backend.count('next')).toMatchObject({ ready: 1 });
  });

  // Release tier: the statements after the block must beat a real timeout.
  it('outlasts the real timeouts of the client and the server', { tags: ['release'] }, async () => {
    const { connection, on } = await watchedDatabase(driver);
    const backend = await openBackend({ connection, commandTimeoutMs: 1_000 });
    void on(/kinetis_test_/, () => blockEventLoop(1_500));
    await backend.store([newJob()]);
    const [item] = await backend.reserve(['mail'], 1);
    void on(/delete /, () => blockEventLoop(2_500));
    const followUps = [newJob({ queue: 'next' })];
    expect(await backend.settle([{ operation: 'ack', receipt: item?.receipt, followUps }])).toEqual(APPLIED);
  });
});
