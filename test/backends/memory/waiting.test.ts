// @module-tag no-server
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { newHeader } from '../../../lib/contract/index.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';

const job = {
  id: '0'.repeat(32),
  queue: 'mail',
  header: newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null }),
  body: '{}',
  delaySeconds: 0,
};
const never = new AbortController().signal;

it('a wait on the memory backend ends at once when a job came between the sweep and the wait', async () => {
  const backend = await memory()(testBackendContext());
  expect(await backend.reserve(['mail'], 1)).toEqual([]);
  await backend.store([job]);
  const wait = backend.waitForWork(['mail'], { timeoutMs: 60_000, limit: 1, signal: never });
  expect(await Promise.race([wait, nextIteration('still waiting')])).toEqual([]);
});
