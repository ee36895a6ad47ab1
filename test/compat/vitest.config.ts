import { defineConfig } from 'vitest/config';

// No alias to lib/: these tests reach the package only through the copies that scripts/test-compat.mjs installs.
export default defineConfig({
  cacheDir: '../../build/compat/cache',
  test: {
    // The timeouts only end a run that hangs.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    maxWorkers: 3,
    maxConcurrency: 4,
    tags: [{ name: 'release', description: 'CI has no time for it, so the release tier runs it.' }],
  },
});
