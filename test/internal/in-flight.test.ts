// @module-tag no-server
import { setImmediate as turn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { InFlight } from '../../lib/internal/in-flight.js';

test('whoever closes waits for what was under way then, also where it fails, and for nothing later', async () => {
  const inFlight = new InFlight();
  const rejects: ((error: Error) => void)[] = [];
  const failing = inFlight.track(new Promise((_, reject) => rejects.push(reject)));
  void inFlight.track(Promise.resolve());
  let closed = 0;
  const closing = [inFlight.ended(), inFlight.ended()].map((ended) => ended.then(() => (closed += 1)));
  void inFlight.track(new Promise(() => undefined));
  await turn();
  expect(closed).toBe(0);
  rejects[0]?.(new Error('lost'));
  await expect(failing).rejects.toThrow('lost');
  await Promise.all(closing);
});
