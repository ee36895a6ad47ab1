import { onTestFinished } from 'vitest';
import { openRedis } from './queue.js';
import { redisTestUrl } from './servers.js';
import { type RequestReader, TcpProxy } from '../network/tcp-proxy.js';

/** An EVALSHA as it was sent. The EVAL that follows when the server does not know the script is not another call. */
export interface ScriptCall {
  readonly sha: string;
  readonly keys: readonly string[];
  readonly args: readonly string[];
}

/**
 * Opens a backend behind a proxy. `recordScripts()` returns a function that lists the scripts that the backend has
 * called since.
 */
export async function openRecordedRedis(prefix: string) {
  const calls: ScriptCall[] = [];
  const longest = { words: 0, bytes: 0 };
  const reader = (): RequestReader => {
    let unread = '';
    return (chunk) => {
      unread += chunk.toString('latin1');
      for (let command = firstCommand(unread); command !== null; command = firstCommand(unread)) {
        unread = unread.slice(command.length);
        longest.words = Math.max(longest.words, command.words.length);
        for (const { length } of command.words) longest.bytes = Math.max(longest.bytes, length);
        const [name, sha = '', keyCount, ...rest] = command.words;
        if (name?.toLowerCase() !== 'evalsha') continue;
        calls.push({ sha, keys: rest.slice(0, Number(keyCount)), args: rest.slice(Number(keyCount)) });
      }
      return { writes: false, commits: false };
    };
  };
  const url = redisTestUrl();
  const proxy = await TcpProxy.open({ host: url.hostname, port: Number(url.port) || 6379, reader });
  onTestFinished(() => proxy.close());
  url.host = `127.0.0.1:${proxy.port}`;
  return {
    backend: await openRedis({ url: url.href, prefix }),
    /** The most arguments of any request so far, including its name, and the most bytes of any argument. */
    longest,
    recordScripts: (): (() => ScriptCall[]) => {
      const from = calls.length;
      return () => calls.slice(from);
    },
  };
}

/** Parses one command, which is an array of bulk strings. Returns null until all of it has arrived. */
export function firstCommand(bytes: string): { readonly words: string[]; readonly length: number } | null {
  let at = bytes.indexOf('\r\n') + 2;
  if (at < 2) return null;
  const words: string[] = [];
  for (let left = Number(bytes.slice(1, at - 2)); left > 0; left -= 1) {
    const start = bytes.indexOf('\r\n', at) + 2;
    if (start < 2) return null;
    const end = start + Number(bytes.slice(at + 1, start - 2));
    words.push(bytes.slice(start, end));
    at = end + 2;
  }
  return at > bytes.length ? null : { words, length: at };
}
