// @module-tag no-server
import { expect, onTestFinished, test, vi } from 'vitest';
import { privateServer, started } from '../../support/processes/private-server.js';

test('a server that does not come up leaves no process and no files', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const removeFiles = vi.fn();
  const command = [process.execPath, '-e', 'setTimeout(() => {}, 60_000)'] as const;
  const server = privateServer({ name: 'sleeper', port: 0, command, ready: /ready/, removeFiles });

  const starting = started(server);
  vi.setSystemTime(Date.now() + 3_600_000);

  await expect(starting).rejects.toThrow('sleeper');
  expect(() => process.kill(Number(server.pid), 0)).toThrow('ESRCH');
  expect(removeFiles).toHaveBeenCalledOnce();
});
