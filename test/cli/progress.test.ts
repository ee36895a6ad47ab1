// @module-tag no-server
import { expect, test } from 'vitest';
import { Progress } from '../../lib/cli/progress.js';
import { Terminal } from '../../lib/cli/terminal.js';
import { mentions } from '../support/mentions.js';

function progressOn(isTTY: boolean, total: number) {
  const written: string[] = [];
  const stream = { isTTY, write: (text: string) => void written.push(text) };
  return { written, progress: new Progress(new Terminal(stream, stream), 'mail', total) };
}

const shows = (...numbers: number[]): unknown => expect.stringMatching(mentions('mail', ...numbers));

test('a bar is drawn over itself on a terminal, and taken away in the end', () => {
  const { written, progress } = progressOn(true, 4_000);
  progress.update(1_000);
  progress.update(4_000);
  progress.end();
  const erase = '\r\x1b[2K';
  expect(written.join('').split(erase)).toEqual(['', shows(1_000, 4_000, 25), shows(4_000, 100), '']);
  expect(written.join('')).not.toContain('\n');
});

test('elsewhere it is a line for each tenth', () => {
  const { written, progress } = progressOn(false, 40);
  for (const done of [1, 2, 4, 5, 7, 30, 40, 41]) progress.update(done);
  progress.end();
  expect(written).toEqual([shows(4, 40, 10), shows(30, 40, 75), shows(40, 100)]);
});

test('nothing to do shows nothing', () => {
  const { written, progress } = progressOn(true, 0);
  progress.update(0);
  progress.end();
  expect(written).toEqual([]);
});

test('slow work is polled for the remaining count', async () => {
  const { written, progress } = progressOn(false, 10);
  let end: (value: string) => void = () => undefined;
  const work = new Promise<string>((resolve) => (end = resolve));
  let asked = 0;
  const result = await progress.track(work, async () => {
    asked += 1;
    if (asked === 2) end('done');
    return asked === 1 ? 5 : 0;
  });
  expect({ result, written }).toEqual({ result: 'done', written: [shows(5, 10, 50)] });
});
