// @module-tag no-server
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Notifications } from '../../../lib/backends/sql/notifications.js';
import type { SqlClient, Work } from '../../../lib/backends/sql/sql-client.js';
import { sqlSettings } from '../../../lib/backends/sql/sql.options.js';
import { stopTimers } from '../../support/time.js';

const QUEUES = ['mail'];
/** Longer than a worker on standby waits, and shorter than its idle poll. */
const TAKEOVER_MS = 500;

/** Two workers on a channel that delivers each message to all listeners in order, as PostgreSQL does. */
async function twoWorkers() {
  stopTimers();
  const listeners: ((message: string) => void)[] = [];
  const send = (message: string): void => listeners.forEach((listener) => listener(message));
  const dialect = { notify: async (_: unknown, message: string) => send(message) };
  const listen = (listener: (message: string) => void): void => void listeners.push(listener);
  const client = {
    database: async () => ({ dialect, listen }),
    session: (work: Work<unknown>) => work(undefined as never, dialect as never),
  } as unknown as SqlClient;
  const open = (): Notifications => {
    const notifications = new Notifications(client, sqlSettings({}), () => undefined);
    onTestFinished(() => notifications.close());
    notifications.listen();
    return notifications;
  };
  const [active, standby] = [open(), open()];
  await vi.advanceTimersByTimeAsync(0);
  send('mail');
  active.beforePoll(QUEUES)();
  await vi.advanceTimersByTimeAsync(0);
  return { active, send, activeWoke: wait(active), standbyWoke: wait(standby) };
}

function wait(notifications: Notifications) {
  const woke = vi.fn<() => void>();
  notifications.beforePoll(QUEUES);
  void notifications.local.wait(QUEUES, 60_000, new AbortController().signal).then(woke);
  return woke;
}

describe('idle workers on PostgreSQL', () => {
  it('leave a job to the worker that last emptied the queue', async () => {
    const { active, send, activeWoke, standbyWoke } = await twoWorkers();
    send('mail');
    await vi.advanceTimersByTimeAsync(0);
    expect(activeWoke).toHaveBeenCalled();
    active.beforePoll(QUEUES)();
    await vi.advanceTimersByTimeAsync(TAKEOVER_MS);
    expect(standbyWoke).not.toHaveBeenCalled();
  });

  it('take over if that worker does not empty it', async () => {
    const { send, standbyWoke } = await twoWorkers();
    send('mail');
    await vi.advanceTimersByTimeAsync(TAKEOVER_MS);
    expect(standbyWoke).toHaveBeenCalled();
  });

  it.each(['before', 'after'])('do not miss a job that is pushed just %s its poll ends', async (when) => {
    const { active, send, standbyWoke } = await twoWorkers();
    send('mail');
    const announceEmpty = active.beforePoll(QUEUES);
    if (when === 'before') send('mail');
    announceEmpty();
    if (when === 'after') send('mail');
    await vi.advanceTimersByTimeAsync(TAKEOVER_MS);
    expect(standbyWoke).toHaveBeenCalled();
  });
});
