import { describe, expect, it } from 'vitest';
import { memory } from '../../../lib/backends/memory/memory.js';
import { sync } from '../../../lib/backends/sync/sync.js';
import { testBackendContext } from '../../../lib/testing/conformance/harness.js';

describe('an unknown option', () => {
  it.each([
    ['memory()', memory, /"lease".*"leaseSeconds"/],
    ['sync()', sync, /"lease"/],
  ])('of %s is named in a warning', async (_, backend, names) => {
    const warnings: string[] = [];
    await backend({ lease: 5 })(testBackendContext('default', (message) => warnings.push(message)));
    expect(warnings).toEqual([expect.stringMatching(names)]);
  });
});
