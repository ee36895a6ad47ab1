import 'reflect-metadata';
import { configureGlobal } from 'fast-check';
import { afterAll, beforeEach } from 'vitest';
import { unmanagedWorkers } from '../../lib/module/worker/unmanaged-workers.js';
import { cancelLeftoverTimers } from './leftover-timers.js';
import { showOutputOnFailure } from './quiet-output.js';

// A failed property test prints its seed and path. These variables repeat it. The release tier sets a random seed.
const { KINETIS_TEST_SEED: seed = '1', KINETIS_TEST_PATH: path } = process.env;
configureGlobal({ seed: Number(seed), ...(path === undefined ? {} : { path }) });

beforeEach(showOutputOnFailure);

// This hook is registered first, so it runs after those of the test file.
afterAll(() => cancelLeftoverTimers());
// A test may leave a Worker running, to stand for a crash. A later runWorker() would wait for it.
afterAll(() => unmanagedWorkers.clear());
