import { defineConfig } from 'vitest/config';
import base from '../../vitest.config.js';

export default defineConfig({
  ...base,
  test: {
    ...base.test,
    include: ['test/recipes/*.test.ts'],
    exclude: [],
    maxWorkers: 2,
    // Each recipe builds an application, some of them several times.
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
});
