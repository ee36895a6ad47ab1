import { onTestFinished } from 'vitest';
import type { SqlServerConnectionOptions } from '../../../lib/sql.js';
import { deferred } from '../eventually.js';
import { jobRequests, sqlRequests } from './requests.js';
import { TcpProxy, type TcpProxyOptions } from '../network/tcp-proxy.js';

/** A proxy in front of a database, closed when the test ends. */
interface SqlWire {
  readonly proxy: TcpProxy;
  /** Reaches the database through the proxy. */
  readonly connection: SqlServerConnectionOptions;
}

async function openWire(
  direct: SqlServerConnectionOptions,
  options: Pick<TcpProxyOptions, 'reader' | 'relay'>,
): Promise<SqlWire> {
  const { host, port } = direct;
  if (host === undefined || port === undefined) throw new Error('The connection needs a host and a port.');
  const proxy = await TcpProxy.open({ host, port, ...options });
  onTestFinished(() => proxy.close());
  return { proxy, connection: { ...direct, host: '127.0.0.1', port: proxy.port } };
}

/** `countCommits()` starts to count the transactions that write to the jobs table. A statement outside any counts as one. */
export async function countingWire(
  direct: SqlServerConnectionOptions,
): Promise<SqlWire & { readonly countCommits: () => () => number }> {
  let commits = 0;
  const wire = await openWire(direct, {
    reader() {
      const read = jobRequests();
      return (chunk) => {
        const kind = read(chunk);
        if (kind.commits) commits += 1;
        return kind;
      };
    },
  });
  return {
    ...wire,
    countCommits() {
      const before = commits;
      return () => commits - before;
    },
  };
}

/** `requests()` returns how often the clients have sent something. */
export async function countRequests(
  direct: SqlServerConnectionOptions,
): Promise<SqlWire & { readonly requests: () => number }> {
  let requests = 0;
  const wire = await openWire(direct, {
    reader: () => () => {
      requests += 1;
      return { writes: false, commits: false };
    },
  });
  return { ...wire, requests: () => requests };
}

/** Keeps the first commit from the server. `held` resolves then, with a function that sends the commit on. */
export async function holdingWire(
  direct: SqlServerConnectionOptions,
): Promise<SqlWire & { readonly held: Promise<() => void> }> {
  const held = deferred<() => void>();
  let isArmed = true;
  const wire = await openWire(direct, {
    relay({ client, server }) {
      const read = sqlRequests();
      return {
        fromClient(chunk) {
          if (!read(chunk).commits || !isArmed) return void server.write(chunk);
          isArmed = false;
          held.resolve(() => void server.write(chunk));
        },
        fromServer: (chunk) => void client.write(chunk),
      };
    },
  });
  return { ...wire, held: held.promise };
}

const POSTGRES_BEGIN = Buffer.from('Q\0\0\0\x0abegin\0', 'latin1');

/** PostgreSQL only: begins a transaction before the first write of a connection, so that its statements keep their locks. */
export function uncommittedWire(direct: SqlServerConnectionOptions): Promise<SqlWire> {
  return openWire(direct, {
    relay({ client, server }) {
      const read = sqlRequests();
      let hasBegun = false;
      let firstWrite: Buffer | null = null;
      return {
        fromClient(chunk) {
          if (hasBegun || !read(chunk).writes) return void server.write(chunk);
          hasBegun = true;
          firstWrite = chunk;
          server.write(POSTGRES_BEGIN);
        },
        fromServer(chunk) {
          if (firstWrite === null) return void client.write(chunk);
          // The client did not ask for this response.
          server.write(firstWrite);
          firstWrite = null;
        },
      };
    },
  });
}
