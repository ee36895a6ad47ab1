// @module-tag no-server
// The architecture page is a map, so it must not fall behind the code.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { codeBlocks, filesIn, matches } from './pages.js';

const read = (path: string): string => readFileSync(path, 'utf8');
const page = read('docs/internals/architecture.md');
const sectionOf = (heading: string): string => page.split(/^## /m).find((text) => text.startsWith(heading))!;

function foldersOfTree(): string[] {
  const path: string[] = [];
  const { code } = codeBlocks(sectionOf('The tree'))[0]!;
  return [...code.matchAll(/^( *)([\w-]+)\//gm)].map(([, indent, name]) => {
    path.splice(indent!.length / 2, Infinity, name!);
    return `lib/${path.join('/')}`;
  });
}

const foldersIn = (folder: string): string[] =>
  readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => `${folder}/${name}`);

test('the tree has every layer, feature and backend, and only folders that exist', () => {
  const tree = foldersOfTree();
  const required = ['lib', 'lib/features', 'lib/backends'].flatMap(foldersIn);
  expect(required.filter((folder) => !tree.includes(folder))).toEqual([]);
  expect(tree.filter((folder) => !existsSync(folder))).toEqual([]);
});

test('the table of built-in methods has every such method', () => {
  const table = sectionOf('Methods of the built-in backends');
  // The inbox's table and the reader of interventions have one row each.
  const builtIn = filesIn('lib/contract/built-in', '.ts').filter((path) => !/inbox|interventions/.test(path));
  const methods = [
    ...builtIn.flatMap((path) => matches(read(path), /^ {2}(\w+)\??\(/gm)),
    ...filesIn('lib/contract', '.ts').flatMap((path) =>
      matches(read(path), /@internal[^/]*\/\n {2}(\w+)\?\(/g).filter(() => !path.endsWith('telemetry.ts')),
    ),
  ];
  expect(methods).toEqual(expect.arrayContaining(['commit', 'locateJob']));
  expect(methods.filter((name) => !table.includes(`${name}()`))).toEqual([]);
});

test('the page explains every variant and macro of the SQL templates', () => {
  const sources = filesIn('lib/backends/sql', '.sql').map(read).join('\n');
  const explained = matches(sectionOf('SQL templates'), /^\| (`.+?) \|/gm).join(' ');
  const words = matches(sources, /\/\*if ([a-z ]+):/g).flatMap((condition) => condition.split(' '));
  const variants = words.filter((word) => !['mysql', 'postgresql', 'sqlite'].includes(word));
  const names = new Set([...variants, ...matches(sources, /\b(kinetis_(?!queue_)\w+)\(/g)]);
  expect([...names].filter((name) => !explained.includes(name))).toEqual([]);
});
