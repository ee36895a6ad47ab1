// @module-tag no-server
// To update the pages: npx vitest run test/docs/current.test.ts -u
import { readFileSync } from 'node:fs';
import { extname, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { formatted } from '../../scripts/format.mjs';
import { capabilitiesTable } from './backend-tables.js';
import { llmsTxt } from './llms-txt.js';
import { optionTables } from './option-tables.js';
import { matches, pages, withoutCodeBlocks } from './pages.js';

const GENERATORS: Readonly<Record<string, () => string>> = {
  'backend-capabilities': capabilitiesTable,
  options: optionTables,
};

const SNIPPET = /^<!-- file: (\S+) -->\n(?:\n*(`{3,})(\w*)\n[^]*?^\2\n)?/gm;
const GENERATED = /^<!-- generated: (\S+) -->\n(?:(?!<!-- generated)[^])*?^<!-- \/generated -->$/gm;

/** The text of `path`, or of `path#name`: the lines between `// #region name` and the next `// #endregion`. */
function snippet(source: string): string {
  const [path = '', region] = source.split('#');
  const text = readFileSync(path, 'utf8');
  if (region === undefined) return text.replaceAll(/^ *\/\/ (#(end)?region|@module-tag).*\n/gm, '');
  const found = new RegExp(`^( *)// #region ${region}\n([^]*?)^ *// #endregion`, 'm').exec(text);
  if (found === null) throw new Error(`${path} has no region "${region}".`);
  const [, indent = '', code = ''] = found;
  return code.replaceAll(/^ *\/\/ @ts-expect-error.*\n/gm, '').replaceAll(new RegExp(`^${indent}`, 'gm'), '');
}

function updated(text: string): string {
  return text
    .replaceAll(SNIPPET, (_, source: string, fence = '```', language?: string) => {
      const tag = language ?? extname(source.replace(/#.*/, '')).slice(1);
      return `<!-- file: ${source} -->\n\n${fence}${tag}\n${snippet(source)}${fence}\n`;
    })
    .replaceAll(GENERATED, (_, name: string) => {
      const generate = GENERATORS[name];
      if (generate === undefined) throw new Error(`There is no generator "${name}".`);
      return `<!-- generated: ${name} -->\n\n${generate()}\n\n<!-- /generated -->`;
    });
}

/** Also finds the markers that are misspelled, indented or not closed. Inline code may quote a marker. */
const markersIn = (text: string): string[] =>
  matches(withoutCodeBlocks(text), /(?<!`)<!--\s*(?:file|generated)\b/gi);

test.each(pages.filter(({ text }) => markersIn(text).length > 0))(
  'the snippets and generated tables of $path are current',
  async ({ path, text }) => {
    const understood = [...matches(text, SNIPPET), ...matches(text, GENERATED)];
    expect(understood, 'a marker is malformed').toHaveLength(markersIn(text).length);
    const current = await formatted(path, updated(text));
    await expect(current).toMatchFileSnapshot(resolve(path), 'update with -u');
  },
);

test('llms.txt is current', async () => {
  await expect(llmsTxt()).toMatchFileSnapshot(resolve('llms.txt'), 'npm run docs');
});

test('every generator is used by a page', () => {
  const used = new Set(pages.flatMap(({ text }) => matches(text, GENERATED)));
  expect(Object.keys(GENERATORS).filter((name) => !used.has(name))).toEqual([]);
});
