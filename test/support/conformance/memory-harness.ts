import { randomBytes } from 'node:crypto';
import { memory, type MemoryOptions } from '../../../lib/backends/memory/memory.js';
import { MEMORY_CAPABILITIES } from '../../../lib/backends/memory/memory-backend.js';
import type { QueueBackend } from '../../../lib/contract/index.js';
import {
  type ConformanceHarness,
  malformedKinds,
  type OpenOptions,
  type OpenedStore,
  testBackendContext,
} from '../../../lib/testing.js';

export interface OpenedMemory extends OpenedStore {
  readonly backend: QueueBackend;
}

/** The memory backend with a manual clock. */
export async function openMemory(
  { leaseSeconds, limits = {} }: OpenOptions,
  options: MemoryOptions = {},
): Promise<OpenedMemory> {
  let now = Date.now();
  const backend = await memory({ leaseSeconds, limits, clock: { now: () => now }, ...options })(
    testBackendContext(),
  );
  return {
    backend,
    advance(seconds) {
      now += Math.round(seconds * 1_000);
    },
    // Memory stores any value as it is, so a foreign writer just calls `store()`.
    async storeRaw({ queue, header, body }) {
      const job = { id: randomBytes(16).toString('hex'), queue, header, body, delaySeconds: 0 };
      await backend.store([job as never]);
    },
    // The store is in this process, so a second consumer shares the backend.
    second: async () => backend,
    close: () => backend.close(),
  };
}

export const memoryHarness: ConformanceHarness = {
  name: 'memory',
  testsStateStore: true,
  testsGroups: true,
  testsChunkTurns: true,
  capabilities: MEMORY_CAPABILITIES,
  facilities: ['clock', 'storeRaw', 'second'],
  // Memory numbers transitions itself and never reads the serial of a header.
  cannotHold: malformedKinds.map(({ kind }) => kind).filter((kind) => kind.startsWith('header.serial:')),
  open: (options) => openMemory(options),
};

/** The same, but permanently failed jobs are removed. */
export const forgetfulMemoryHarness: ConformanceHarness = {
  ...memoryHarness,
  name: 'memory, failedJobs: false',
  capabilities: { ...MEMORY_CAPABILITIES, failedJobs: 'no' },
  open: (options) => openMemory(options, { failedJobs: false }),
};

/** The same, with the real clock. */
export const realTimeMemoryHarness: ConformanceHarness = {
  name: 'memory, in real time',
  capabilities: MEMORY_CAPABILITIES,
  facilities: ['second'],
  testsStateStore: true,
  testsGroups: true,
  testsChunkTurns: true,
  async open({ leaseSeconds, limits = {} }) {
    const backend = await memory({ leaseSeconds, limits })(testBackendContext());
    return { backend, second: async () => backend, close: () => backend.close() };
  },
};
