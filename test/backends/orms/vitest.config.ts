import { defineConfig } from 'vitest/config';
import base from '../../../vitest.config.js';

export default defineConfig({
  ...base,
  // Each process has to load every ORM.
  test: { ...base.test, include: ['test/backends/orms/*.test.ts'], exclude: [], maxWorkers: 2 },
});
