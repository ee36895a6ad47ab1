// The CLI says where a connection keeps its jobs, so that an operator notices a command that reaches another place than the
// application does. Only the built-in backends can tell, and the package does not export this.
import type { QueueBackend } from '../queue-backend.js';

/** A server, and named parts such as a database, a schema and a prefix. It has no user name and no password. */
export interface Location {
  readonly server: string;
  readonly [part: string]: string | undefined;
}

/** One set of this package's tables on the server of a SQL connection. */
export interface FoundTables {
  /** It is undefined on SQLite. */
  readonly schema: string | undefined;
  readonly prefix: string;
  /** The connection uses them. */
  readonly isOwn: boolean;
  /** They have the connection's prefix, and the connection leaves its schema to the server. */
  readonly mayBeMeant: boolean;
}

export interface LocatedBackend extends QueueBackend {
  /** It also works while the server is unreachable, but may then leave out a part. */
  describeLocation?(): Promise<Location>;
  findTables?(): Promise<readonly FoundTables[]>;
}

export function hostWithPort(host: string, port: number | string): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}
