// Peers are loaded from their own package: bench/peers.
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { comparisons, node24 } from './libraries.mjs';

const require = createRequire(new URL('../peers/package.json', import.meta.url));

export const INSTALL_PEERS =
  'The peers are not installed. Run `npm ci --prefix bench/peers && npm ci --prefix bench/runtime`.';

export function arePeersInstalled(backends) {
  const needsNode24 = backends.some((backend) => comparisons[backend].needsNode24);
  return (
    existsSync(new URL('../peers/node_modules', import.meta.url)) && (!needsNode24 || existsSync(node24))
  );
}

/** A module that can be required. */
export const peer = (name) => require(name);

/** An ES module. */
export const esmPeer = (name) => import(pathToFileURL(require.resolve(name)).href);
