// @module-tag no-server
import { expect, test } from 'vitest';
import { commandBlocksIn } from '../../../scripts/package/getting-started/read-commands.mjs';

const block = (...lines: string[]) => ['```sh', ...lines, '```', ''].join('\n');

test('commands are found behind variables, across lines and in a list item', () => {
  const page = block(
    'export A=1',
    'npm run build',
    '# npx kinetis-queue doctor',
    'B=2 npx kinetis-queue stats # a comment',
    'node --env-file=.env dist/worker \\',
    '  --once',
  );
  const commands = ['B=2 npx kinetis-queue stats', 'node --env-file=.env dist/worker --once'];
  for (const text of [page, page.replaceAll(/^/gm, '   ')])
    expect(commandBlocksIn(text)).toEqual([{ line: 1, variables: ['export A=1'], commands, exitCode: 0 }]);
});

test.each([
  ['not run: it needs SQS', []],
  ['not run', [{ exitCode: 0 }]],
  ['exits with 1: a migration is pending', [{ exitCode: 1 }]],
  ['exits with 1', [{ exitCode: 0 }]],
])('a marker counts only with a reason: %s', (marker, expected) => {
  expect(commandBlocksIn(`<!-- ${marker} -->\n\n${block('npx kinetis-queue doctor')}`)).toMatchObject(
    expected,
  );
});
