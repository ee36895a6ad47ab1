import type { Socket } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { deferred, waitFor } from '../../support/eventually.js';
import { newJob, openBackend } from '../../support/sql/files.js';
import { stopTimers } from '../../support/time.js';
import { newQueueDatabase } from '../../support/sql/server-queue.js';
import { describeWithEachDriver } from '../../support/sql/servers.js';
import { type Relay, TcpProxy, type Wire } from '../../support/network/tcp-proxy.js';

const COMMAND_TIMEOUT_MS = 40_000;

/** Rejections that nobody heard of, which would end a worker. */
function unheard(): readonly unknown[] {
  const errors: unknown[] = [];
  const listener = (error: unknown): void => void errors.push(error);
  process.on('unhandledRejection', listener);
  onTestFinished(() => void process.off('unhandledRejection', listener));
  return errors;
}

/** Keeps back every answer to a push, and cuts whoever asks the server to end another's statement. */
function silentAbout(kills: string[], onPush: (client: Socket) => void): (wire: Wire) => Relay {
  return ({ client, server, cut }) => {
    let isSilent = false;
    return {
      fromClient(chunk) {
        const text = chunk.toString('latin1');
        if (text.includes('insert into')) {
          isSilent = true;
          onPush(client);
        }
        if (!/\bKILL \d/.test(text)) return void server.write(chunk);
        kills.push(text);
        cut();
      },
      fromServer: (chunk) => isSilent || client.write(chunk),
    };
  };
}

describeWithEachDriver('a statement that is given up on', (driver) => {
  it('closes its connection and asks the server for nothing more, which could fail where nobody hears of it', async () => {
    const direct = await newQueueDatabase(driver);
    const errors = unheard();
    const kills: string[] = [];
    const sent = deferred<Socket>();
    const { host, port } = driver.address;
    const wire = await TcpProxy.open({ host, port, relay: silentAbout(kills, sent.resolve) });
    onTestFinished(() => wire.close());
    const connection = { ...direct, host: '127.0.0.1', port: wire.port };
    const backend = await openBackend({ connection, commandTimeoutMs: COMMAND_TIMEOUT_MS });
    await backend.count('warm');
    stopTimers();
    const stored = backend.store([newJob()]);
    const client = await sent.promise;
    vi.advanceTimersByTime(COMMAND_TIMEOUT_MS);
    vi.useRealTimers();
    expect(await stored).toMatchObject([{ status: 'unknown' }]);
    await waitFor('its connection to be closed', () => client.destroyed || kills.length > 0);
    await backend.count('after');
    expect([errors, kills]).toEqual([[], []]);
  });
});
