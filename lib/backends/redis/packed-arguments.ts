import type { Argument } from './connection.js';

/** The most keys and arguments of a script. ElastiCache Serverless rejects a request with more than 3,999 in all. */
export const MAX_ARGUMENTS = 3_900;

/** The most queues that one request names. */
export const MAX_QUEUES = 1_000;

/** This is below the lowest size limit that a server can have for one argument. */
const PIECE_BYTES = 1_000_000;

/** Turns any number of strings and numbers into one JSON array in a few pieces, which scripts/parts/packed.lua reads. */
export function packArguments(args: readonly Argument[]): Argument[] {
  // Lua rejects half of a surrogate pair in JSON. UTF-8 replaces it in an argument that is not packed too.
  const json = Buffer.from(JSON.stringify(args.map((value) => String(value).toWellFormed())));
  const packed: Argument[] = ['\0packed'];
  for (let from = 0; from < json.length; from += PIECE_BYTES)
    packed.push(json.subarray(from, from + PIECE_BYTES));
  return packed;
}
