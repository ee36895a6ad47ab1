import { memory } from '../../../lib/index.js';
import { leftoversOf, openDirectQueue } from '../direct-queue.js';
import { serveBackend } from '../remote/serve-backend.js';
import type { TargetKind } from '../target.js';
import { FENCED_LEASES } from './delivery-rules.js';
import { faultEnvironment } from './fault-environment.js';

/** A memory backend in the runner's process, served to the other processes. It has no server that can fail. */
export const memoryTarget: TargetKind = {
  name: 'memory',
  rules: FENCED_LEASES,
  async open({ leaseSeconds }) {
    const direct = await openDirectQueue(memory({ leaseSeconds }));
    const { path, close } = await serveBackend(direct.backend);
    return {
      name: 'memory',
      rules: memoryTarget.rules,
      leaseSeconds,
      environment: () => faultEnvironment({ driver: 'remote', options: { path } }),
      server: null,
      proxies: null,
      open: async () => ({ ...direct, close: async () => undefined }),
      leftovers: () => leftoversOf(direct.backend),
      async close() {
        await close();
        await direct.close();
      },
    };
  },
};
