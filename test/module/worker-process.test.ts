// @module-tag no-server
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { KinetisQueueModule, memory, provideJobs, Queue } from '../../lib/index.js';
import { waitFor } from '../support/eventually.js';
import { Gate, Journal, Slow } from './support/jobs.js';
import { start } from './support/run.js';

const application = (options = {}) => ({
  module: class AppModule {},
  imports: [KinetisQueueModule.forRoot({ connections: { default: memory() }, ...options })],
  providers: [Journal, Gate, ...provideJobs(Slow)],
});

afterEach(() => void vi.restoreAllMocks());

describe('a worker process', () => {
  test.each([
    [undefined, [], 1],
    ['35000', [], 0],
    ['35000', ['--shutdown-timeout=60'], 1],
  ])(
    'under PM2 with the kill_timeout %s and the flags %j gives %i warnings',
    async (timeout, flags, count) => {
      onTestFinished(() => void vi.unstubAllEnvs());
      vi.stubEnv('pm_id', '0').stubEnv('kill_timeout', timeout);
      const run = start(application(), ['--once', '--poll-timeout=0.01', ...flags]);
      await run.ended;
      expect(run.log.event('worker.killed-early')).toHaveLength(count);
    },
  );

  test('flushes its telemetry before it exits, and survives an error of that', async () => {
    const flush = vi.fn<() => Promise<void>>(() => Promise.reject(new Error('The collector is down.')));
    const run = start(application({ telemetry: { flush } }), ['--once', '--poll-timeout=0.01']);
    expect(await run.ended).toBe(0);
    expect(flush).toHaveBeenCalledOnce();
    expect(run.log.event('worker.observer-failed')).toHaveLength(1);
  });

  test('waits for output that a slow reader has not taken yet', async () => {
    let onWritten;
    Object.defineProperty(process.stdout, 'writableLength', { value: 1, configurable: true });
    onTestFinished(() => void Reflect.deleteProperty(process.stdout, 'writableLength'));
    vi.spyOn(process.stdout, 'write').mockImplementation((_, callback) => ((onWritten = callback), true));
    const run = start(application(), ['--once', '--poll-timeout=0.01']);
    await waitFor('the last write', () => onWritten !== undefined);
    expect(run.exits).toEqual([]);
    onWritten();
    expect(await run.ended).toBe(0);
  });

  test('names the jobs that an exit during the shutdown interrupts', async () => {
    const others = process.listeners('exit');
    const run = start(application(), []);
    const app = await run.app;
    await app.get(Queue).push(new Slow('slow'));
    await app.get(Journal, { strict: false }).has(1);
    process.emit('SIGTERM');
    for (const listener of process.listeners('exit')) if (!others.includes(listener)) listener(130);
    expect(run.log.event('worker.exited')).toMatchObject([{ running: [{ queue: 'slow' }] }]);
    app.get(Gate, { strict: false }).open();
    await run.ended;
  });
});
