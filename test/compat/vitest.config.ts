import { defineConfig } from 'vitest/config';

// No alias to lib/: these tests reach the package only through the copies that scripts/test-compat.mjs installs.
export default defineConfig({
  cacheDir: '../../build/compat/cache',
  // The timeouts only end a run that hangs.
  test: { testTimeout: 300_000, hookTimeout: 300_000, maxWorkers: 3, maxConcurrency: 4 },
});
