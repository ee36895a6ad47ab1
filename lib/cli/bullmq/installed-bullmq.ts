import type * as BullMQ from 'bullmq';
import type { QueueBase } from '../../bullmq/classes/queue-base.js';
import { QueueConfigurationException } from '../../contract/index.js';
import { importPeer } from '../../internal/peer.js';

const PEER = { name: 'bullmq', supported: '^5 || ^6', neededBy: 'export bullmq' };
/** A shim may have any version, and may load another copy of this package. So a member tells our `Queue` from BullMQ's. */
const OWN_MEMBER: keyof QueueBase = 'useBinding';

/** Whether the package `bullmq` re-exports our classes, or is an alias of this package. */
export async function isBullmqReplaced(): Promise<boolean> {
  try {
    const loaded = await import('bullmq');
    // A CommonJS shim has only a default export.
    const exported: typeof BullMQ = 'Queue' in loaded ? loaded : Reflect.get(loaded, 'default');
    return 'KinetisQueueModule' in exported || OWN_MEMBER in exported.Queue.prototype;
  } catch {
    // The import needs no `bullmq`, and the export reports why it does not load.
    return false;
  }
}

/** Returns the real BullMQ, or throws. */
export async function importBullmq(): Promise<typeof BullMQ> {
  if (await isBullmqReplaced()) {
    throw new QueueConfigurationException(
      'export bullmq needs the real BullMQ, but the installed package "bullmq" is a shim or an alias of ' +
        '@kinetis/nestjs-queue. Nothing was changed. Remove that override from your project, install the version ' +
        'of bullmq that you are going back to, and run the command again.',
    );
  }
  return importPeer({ ...PEER, Exception: QueueConfigurationException }, () => import('bullmq'));
}

export async function isBullmq5Installed(): Promise<boolean> {
  const { Queue } = await importBullmq();
  return !('getBackend' in Queue.prototype);
}
