// @module-tag release
import { execFile } from 'node:child_process';
import { expect, onTestFinished, test } from 'vitest';
import { PrivateRedis } from '../support/redis/private-server.js';
import { isTested } from '../support/servers.js';

test.runIf(isTested('redis')).each([0, 1, 2])(
  'after %i crashes, a program prints the same and exits',
  async (crashes) => {
    const server = await PrivateRedis.start();
    onTestFinished(() => server.remove());
    const run = (library: string, mode: string) =>
      new Promise((resolve) => {
        const args = ['test/bullmq/support/process.mjs', library, String(server.port), mode];
        execFile(process.execPath, args, { timeout: 25_000 }, (error, output) =>
          resolve([error?.signal ?? error, output]),
        );
      });
    const [ours, theirs] = await Promise.all(
      ['@kinetis/nestjs-queue/bullmq', 'bullmq'].map(async (library) => {
        for (let count = 0; count < crashes; count += 1) await run(library, 'crash');
        return run(library, 'finish');
      }),
    );
    expect(theirs).toEqual([null, expect.stringContaining(crashes < 2 ? 'done' : 'stalled more')]);
    expect(ours).toEqual(theirs);
  },
);
