// @module-tag no-server
import { once } from 'node:events';
import { PassThrough, Writable } from 'node:stream';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { relayLines } from '../../lib/internal/relay-lines.js';

async function relayed(...chunks: (string | Buffer)[]) {
  const writes: string[] = [];
  const from = new PassThrough();
  relayLines(from, new Writable({ write: (chunk, _, done) => (writes.push(String(chunk)), done()) }));
  for (const chunk of chunks) from.write(chunk);
  await once(from.end(), 'close');
  return writes.filter(Boolean);
}

test('each line is written by itself, and the last one is ended', async () => {
  const euro = Buffer.from('€');
  expect(await relayed('a', 'b\nc\n', euro.subarray(0, 1), euro.subarray(1), '\nd')).toEqual([
    'ab\n',
    'c\n',
    '€\n',
    'd\n',
  ]);
});

test('output without line breaks is written in parts', async () => {
  const parts = await relayed(...Array.from({ length: 30 }, () => 'x'.repeat(100_000)));
  expect(parts.length).toBeGreaterThan(1);
  expect(parts.join('')).toHaveLength(3_000_001);
});

test('nothing is read while the reader is behind', async () => {
  const [from, to] = [new PassThrough(), new PassThrough()];
  relayLines(from, to);
  const line = `${'x'.repeat(99_999)}\n`;
  for (let count = 0; count < 10; count += 1) from.write(line);
  await nextIteration();
  expect(to.writableLength).toBeLessThan(300_000);
  from.end().on('close', () => to.end());
  expect((await to.toArray()).join('')).toHaveLength(1_000_000);
});
