import { defineConfig } from 'vitest/config';
import base from '../../vitest.config.js';

// Without the aliases of the base, the name of the package leads to the installed tarball.
export default defineConfig({
  test: {
    ...base.test,
    include: ['test/programs/*.test.ts'],
    exclude: [],
    // A single test starts up to a dozen processes.
    maxWorkers: 1,
    testTimeout: 180_000,
    expect: { poll: { timeout: 15_000 } },
  },
});
