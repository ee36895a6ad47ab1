import { setImmediate as turn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { UnderWay } from '../../lib/contract/under-way.js';

test('whoever closes waits for what was under way then, also where it fails, and for nothing later', async () => {
  const underWay = new UnderWay();
  const rejects: ((error: Error) => void)[] = [];
  const failing = underWay.track(new Promise((_, reject) => rejects.push(reject)));
  void underWay.track(Promise.resolve());
  let closed = 0;
  const closing = [underWay.ended(), underWay.ended()].map((ended) => ended.then(() => (closed += 1)));
  void underWay.track(new Promise(() => undefined));
  await turn();
  expect(closed).toBe(0);
  rejects[0]?.(new Error('lost'));
  await expect(failing).rejects.toThrow('lost');
  await Promise.all(closing);
});
