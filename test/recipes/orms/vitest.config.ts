import { defineConfig } from 'vitest/config';
import base from '../../../vitest.config.js';

export default defineConfig({
  ...base,
  // These tests load lib/, so they must share its Nest. The Nest in test/recipes belongs to the recipes' applications.
  resolve: { ...base.resolve, dedupe: ['@nestjs/common', '@nestjs/core'] },
  test: {
    ...base.test,
    include: ['test/recipes/orms/*.test.ts'],
    exclude: [],
    setupFiles: ['test/recipes/orms/one-nest.ts', ...base.test.setupFiles],
    // Each process has to load every ORM.
    maxWorkers: 2,
  },
});
