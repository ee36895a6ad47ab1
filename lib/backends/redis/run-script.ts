import { hash } from 'node:crypto';
import type { Argument, Purpose, RedisConnection } from './connection.js';
import { MAX_ARGUMENTS, packArguments } from './packed-arguments.js';
import { replyCodeOf } from './server-errors.js';

export interface Script {
  readonly sha: string;
  readonly source: string;
}

/** Sends a script by its digest. A server that does not know the digest has run nothing, and gets the source. */
export async function runScript<Reply>(
  connection: RedisConnection,
  { sha, source }: Script,
  keys: readonly string[],
  args: readonly Argument[],
  purpose: Purpose = 'call',
): Promise<Reply> {
  const head: Argument[] = [sha, keys.length];
  const all = head.concat(keys, keys.length + args.length > MAX_ARGUMENTS ? packArguments(args) : args);
  try {
    return (await connection.send('evalsha', all, purpose)) as Reply;
  } catch (error) {
    if (replyCodeOf(error) !== 'NOSCRIPT') throw error;
    return (await connection.send('eval', all.with(0, source), purpose)) as Reply;
  }
}

/** Returns a script that can call another one as the function `name`, with the keys and the arguments for that. */
export function withFunction(script: Script, name: string, inner: Script): Script {
  const source = `local function ${name}(KEYS, ARGV)\n${inner.source}\nend\n${script.source}`;
  return { source, sha: hash('sha1', source) };
}
