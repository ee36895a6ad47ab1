import type { Cluster, ClusterNode, ClusterOptions, Redis, RedisOptions as ClientOptions } from 'ioredis';
import type { Credentials } from './credentials.js';

/** `credentials` is set if they can change. */
export type RedisSource = Server & { readonly credentials?: Credentials | undefined };

/** How the server is named. */
export type Server =
  | { readonly kind: 'server'; readonly url: string | undefined; readonly options: ClientOptions }
  | { readonly kind: 'cluster'; readonly nodes: readonly ClusterNode[]; readonly options: ClusterOptions }
  | { readonly kind: 'client'; readonly client: Redis | Cluster };
