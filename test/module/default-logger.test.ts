import { afterEach, expect, test, vi } from 'vitest';
import { defaultLogger } from '../../lib/module/worker/default-logger.js';

const { isTTY } = process.stdout;

afterEach(() => {
  process.stdout.isTTY = isTTY;
  vi.restoreAllMocks();
});

function written(message: unknown, { isTerminal }: { isTerminal: boolean }): string {
  process.stdout.isTTY = isTerminal;
  const write = vi.spyOn(process.stdout, 'write').mockImplementation(() => true);
  defaultLogger().warn(message, 'QueueWorker');
  return write.mock.calls.map(([text]) => text).join('');
}

const entry = { event: 'worker.started', queues: ['mail', 'reports'], note: 'x'.repeat(200) };

test('writes an entry as a line of JSON', () => {
  const text = written(entry, { isTerminal: false });
  expect(text.trimEnd()).not.toContain('\n');
  expect(JSON.parse(text)).toMatchObject({ level: 'warn', context: 'QueueWorker', message: entry });
});

test('writes a bigint as valid JSON', () => {
  expect(JSON.stringify(JSON.parse(written({ id: 123n }, { isTerminal: false })).message)).toContain('123');
});

test('writes an entry as one line of text in a terminal', () => {
  const text = written(entry, { isTerminal: true });
  expect(text).toContain('worker.started');
  expect(text.trimEnd()).not.toContain('\n');
  expect(() => JSON.parse(text)).toThrow(SyntaxError);
});
