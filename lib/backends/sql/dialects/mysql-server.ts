import type { SqlSession } from '../executor/sql-executor.js';
import type { MYSQL_STATEMENTS } from '../mysql-statements.generated.js';
import { classifyMysql } from './driver-errors.js';
import { first, type NamedStatements } from './statement.js';

/** Every server accepts this much: it applies the larger of max_allowed_packet and net_buffer_length, which is 16 KB. */
const ALWAYS_FITS_BYTES = 16_384;

/** Above this size the limit is read again, because each connection keeps the limit that applied when it was opened. */
const RECHECK_BYTES = 256 * 1_024;

/** The longest statement that is built from several entries. */
const MAX_STATEMENT_BYTES = 3_000_000;

/** Room for the text of a statement around its entries. */
const STATEMENT_TEXT_BYTES = 2_048;

/** The characters that a driver may write with a backslash. */
// oxlint-disable-next-line no-control-regex -- these control characters are the ones that are escaped
const ESCAPED = /[\0\b\t\n\r\x1a"'\\]/g;

/** How the entries of a list, such as jobs or failures, are written in a statement. */
export interface Packing<Entry> {
  /** The part of an entry whose length varies. */
  readonly textOf: (entry: Entry) => string;
  /** The most bytes that the rest of an entry takes. */
  readonly fixedBytes: number;
  /** Returns a replacement that has at most `roomBytes` of text, or throws. */
  readonly oversized?: ((entry: Entry, limitBytes: number, roomBytes: number) => Entry) | undefined;
}

export const TEXTS: Packing<string> = { textOf: (text) => text, fixedBytes: 4 };

interface ServerFacts {
  readonly packetBytes: number;
  readonly isMariadb: boolean;
}

/** Returns the bytes that a string takes in a statement. */
export function escapedBytesOf(text: string): number {
  return Buffer.byteLength(text) + text.length - text.replace(ESCAPED, '').length;
}

/**
 * What statements need to know about the server, read when it is first needed. The server closes the connection of a
 * statement above max_allowed_packet, and with it the caller's transaction, so such a statement must never be sent.
 */
export class MysqlServer {
  #known: ServerFacts | undefined;

  constructor(
    readonly sql: NamedStatements<keyof typeof MYSQL_STATEMENTS>,
    readonly schema: string | null,
  ) {}

  async isMariadb(session: SqlSession): Promise<boolean> {
    return (this.#known ?? (await this.#read(session))).isMariadb;
  }

  /** Whether a statement has room for this text. The same limit applies if the server appends `addedBytes` to it. */
  async fits(session: SqlSession, text: string, addedBytes = 0): Promise<boolean> {
    const bytes = STATEMENT_TEXT_BYTES + escapedBytesOf(text) + addedBytes;
    return bytes <= ALWAYS_FITS_BYTES || bytes <= (await this.#read(session)).packetBytes;
  }

  /** Splits entries, in order, into lists that each fit into one statement. */
  async split<Entry>(
    session: SqlSession,
    entries: readonly Entry[],
    { textOf, fixedBytes, oversized = (entry) => entry }: Packing<Entry>,
  ): Promise<readonly (readonly Entry[])[]> {
    // A character takes at most three bytes, escaped or not. Exact sizes are only computed near the limit.
    const mostOf = (entry: Entry): number => fixedBytes + 3 * textOf(entry).length;
    const most = entries.reduce((sum, entry) => sum + mostOf(entry), STATEMENT_TEXT_BYTES);
    if (most <= ALWAYS_FITS_BYTES || most <= Math.min(RECHECK_BYTES, this.#known?.packetBytes ?? 0))
      return [entries];
    const { packetBytes } = await this.#read(session);
    const room = packetBytes - STATEMENT_TEXT_BYTES;
    const lists: Entry[][] = [];
    let left = 0;
    for (const entry of entries) {
      const fits = mostOf(entry) <= room || fixedBytes + escapedBytesOf(textOf(entry)) <= room;
      const fitting = fits ? entry : oversized(entry, packetBytes, room - fixedBytes);
      const bytes = mostOf(fitting);
      if (bytes > left) {
        lists.push([]);
        left = Math.min(room, MAX_STATEMENT_BYTES);
      }
      lists.at(-1)?.push(fitting);
      left -= bytes;
    }
    return lists;
  }

  /** Returns the result of a write. After a failure, the limit may have been lowered and is read again. */
  async writing<T>(write: Promise<T>): Promise<T> {
    try {
      return await write;
    } catch (error) {
      if (classifyMysql(error) !== 'locked') this.#known = undefined;
      throw error;
    }
  }

  async #read(session: SqlSession): Promise<ServerFacts> {
    const row = await first(session, this.sql.server);
    const isMariadb = /mariadb/i.test(String(row?.['version']));
    return (this.#known = { packetBytes: Number(row?.['packet_bytes']), isMariadb });
  }
}
