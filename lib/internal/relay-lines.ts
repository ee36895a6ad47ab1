import { fstatSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';

/** A longer line is written in parts, so that output without line breaks cannot fill the memory. */
const MAX_LINE_BYTES = 1_024 * 1_024;
const NEWLINE = '\n';

/**
 * Copies the output of a process in whole lines, so that it does not mix with that of others. Each line gets its own
 * write, because PM2 adds its timestamp to each. A slow reader of `to` slows the process down.
 */
export function relayLines(from: Readable | null, to: Writable): void {
  let rest: Buffer = Buffer.alloc(0);
  from?.on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    for (let end; (end = rest.indexOf(NEWLINE) + 1) > 0; rest = rest.subarray(end))
      to.write(rest.subarray(0, end));
    if (rest.length > MAX_LINE_BYTES) {
      to.write(rest);
      rest = Buffer.alloc(0);
    }
    if (!to.writableNeedDrain) return;
    from.pause();
    to.write('', () => from.resume());
  });
  from?.on('end', () => {
    if (rest.length > 0) to.write(Buffer.concat([rest, Buffer.from(NEWLINE)]));
  });
}

/**
 * For the process at the other end. Node would keep in memory what it cannot write at once, until its event loop runs. So a
 * busy loop that logs would fill the heap, and a crash would lose the last lines.
 */
export function waitForRelay(stream: NodeJS.WriteStream & { readonly fd: number }): void {
  const { _handle: handle } = stream as { _handle?: { setBlocking?(blocks: boolean): void } };
  if (fstatSync(stream.fd).isSocket()) handle?.setBlocking?.(true);
}
