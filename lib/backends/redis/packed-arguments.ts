import type { Argument } from './connection.js';

/** The most keys and arguments of a script. ElastiCache Serverless rejects a request with more than 3,999 in all. */
export const MAX_ARGUMENTS = 3_900;

/** The most queues that one request names. */
export const MAX_QUEUES = 1_000;

/** This is below the lowest size limit that a server can have for one argument. */
const PIECE_BYTES = 1_000_000;

/** A longer value stays out of the JSON, because escaping and parsing it would take longer than sending it. */
const LONGEST_IN_JSON = 256;

/** Long values share an argument only if there are more than this. The rest of the limit is for the pieces. */
const MAX_LONG_ARGUMENTS = 2_000;

/** Turns any number of strings and numbers into a few arguments. scripts/parts/packed.lua describes the format. */
export function packArguments(args: readonly Argument[]): Argument[] {
  const long: { readonly text: string; readonly bytes: number }[] = [];
  const values = args.map((value) => {
    // Lua rejects half of a surrogate pair in JSON. UTF-8 replaces it in an argument that is not packed too.
    const text = String(value).toWellFormed();
    if (text.length <= LONGEST_IN_JSON) return text;
    const bytes = Buffer.byteLength(text);
    long.push({ text, bytes });
    return bytes;
  });
  const joined: string[] = [];
  const mostValues = Math.ceil(long.length / MAX_LONG_ARGUMENTS);
  let room = { values: 0, bytes: 0 };
  for (const { text, bytes } of long) {
    if (room.values === 0 || room.bytes < bytes) {
      room = { values: mostValues, bytes: PIECE_BYTES };
      joined.push('');
    }
    joined[joined.length - 1] += text;
    room.values -= 1;
    room.bytes -= bytes;
  }
  const pieces = piecesOf(JSON.stringify(values));
  return ['\0packed', pieces.length, ...pieces, ...joined];
}

/** A character is at most three bytes. The pieces are strings, because a buffer makes ioredis copy the whole request. */
function piecesOf(text: string): string[] {
  const pieces: string[] = [];
  for (let from = 0, to = 0; from < text.length; from = to) {
    to = from + Math.floor(PIECE_BYTES / 3);
    // A surrogate pair stays together.
    if ((text.codePointAt(to - 1) ?? 0) > 0xff_ff) to -= 1;
    pieces.push(text.slice(from, to));
  }
  return pieces;
}
