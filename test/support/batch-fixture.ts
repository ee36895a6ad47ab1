import { onTestFinished } from 'vitest';
import { FeatureFixture, type FeatureFixtureOptions, firedBy, memoryServers } from './feature-fixture.js';

/** A process whose calls are recorded, on a memory backend whose clock can skip ahead. */
export async function open(options: FeatureFixtureOptions = {}) {
  let skippedMs = 0;
  const servers = await memoryServers({ clock: { now: () => Date.now() + skippedMs } });
  const calls: string[] = [];
  const fixture = new FeatureFixture(servers, {
    ...options,
    intercept: (name, call, args) => (calls.push(name), options.intercept?.(name, call, args) ?? call()),
  });
  onTestFinished(() => fixture.stop());
  return {
    servers,
    fixture,
    calls,
    queue: fixture.queue,
    admin: fixture.admin,
    async runAll(): Promise<string[]> {
      const worker = fixture.worker({ schemaGraceSeconds: 0 });
      while ((await servers.jobs.count('default')).ready > 0) await worker.processNext(1);
      return fixture.begun;
    },
    async skip(ms: number, by = fixture): Promise<void> {
      skippedMs += ms;
      await firedBy(by.connection);
    },
  };
}
