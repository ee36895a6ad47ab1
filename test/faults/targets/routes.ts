import type { FaultProxy, Role } from '../target.js';
import { type Address, FaultWire, type Protocol } from './fault-wire.js';

/** How the processes of each role reach the nodes of a server. */
export interface Routes {
  readonly addresses: Readonly<Record<Role, readonly Address[]>>;
  /** Null if they connect directly. */
  readonly proxies: Readonly<Record<Role, FaultProxy>> | null;
  close(): Promise<void>;
}

/** With proxies, each role gets its own. */
export async function openRoutes(
  nodes: readonly Address[],
  protocol: Protocol,
  hasProxies: boolean,
): Promise<Routes> {
  if (!hasProxies) {
    return { addresses: { pusher: nodes, workers: nodes }, proxies: null, close: async () => undefined };
  }
  const [pusher, workers] = await Promise.all([
    FaultWire.open(nodes, 'pusher', protocol),
    FaultWire.open(nodes, 'workers', protocol),
  ]);
  return {
    addresses: { pusher: pusher.addresses, workers: workers.addresses },
    proxies: { pusher, workers },
    async close() {
      await Promise.all([pusher.close(), workers.close()]);
    },
  };
}

/** The address of a single-node server. */
export function onlyAddress([address]: readonly Address[]): Address {
  if (address === undefined) throw new Error('Expected the address of a server, but got none.');
  return address;
}
