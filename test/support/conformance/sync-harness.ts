import { sync, SYNC_CAPABILITIES } from '../../../lib/backends/sync/sync.js';
import { type ConformanceHarness, testBackendContext } from '../../../lib/testing.js';

/** It stores nothing, so the storage cases do not apply. */
export const syncHarness: ConformanceHarness = {
  name: 'sync',
  capabilities: SYNC_CAPABILITIES,
  facilities: [],
  async open() {
    const backend = await sync()(testBackendContext());
    return { backend, close: () => backend.close() };
  },
};
