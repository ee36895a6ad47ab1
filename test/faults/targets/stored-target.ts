import type { BackendFactory } from '../../../lib/contract/index.js';
import type { DirectQueue, FaultTarget, Role, TargetKind } from '../target.js';
import { leftoversOf, openDirectQueue } from '../direct-queue.js';

/** The parts that differ between persistent backends. */
export interface StoredTargetParts extends Pick<FaultTarget, 'server' | 'proxies' | 'leaseSeconds'> {
  readonly kind: Pick<TargetKind, 'name' | 'rules'>;
  environment(role: Role): Readonly<Record<string, string>>;
  /** A connection that bypasses the proxies. */
  readonly direct: BackendFactory;
  /** Replaces the backend's own counts. */
  readonly leftovers?: FaultTarget['leftovers'];
  /** Removes the run's resources after all connections are closed. */
  remove(): Promise<void>;
}

/** Builds a target that keeps one connection of its own for counting. */
export function storedTarget(parts: StoredTargetParts): FaultTarget {
  const opened: DirectQueue[] = [];
  const open = async (): Promise<DirectQueue> => {
    const direct = await openDirectQueue(parts.direct);
    opened.push(direct);
    return direct;
  };
  let witness: Promise<DirectQueue> | null = null;
  const witnessed = async (): Promise<DirectQueue> => (witness ??= open());
  return {
    ...parts.kind,
    leaseSeconds: parts.leaseSeconds,
    environment: (role) => parts.environment(role),
    server: parts.server,
    proxies: parts.proxies,
    open,
    leftovers: parts.leftovers ?? (async () => leftoversOf((await witnessed()).backend)),
    async close() {
      await Promise.allSettled(opened.map((direct) => direct.close()));
      await parts.remove();
    },
  };
}
