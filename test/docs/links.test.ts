// @module-tag no-server
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { librarySources, matches, pages, withoutCodeBlocks } from './pages.js';

/** The anchors that GitHub gives the headings of a page, and those that the page sets in HTML. */
function anchorsOf(path: string): Set<string> {
  const text = withoutCodeBlocks(readFileSync(path, 'utf8'));
  const anchors = new Set(matches(text, /<a (?:id|name)="([^"]+)"/g));
  for (const heading of matches(text, /^#+ (.*)$/gm)) {
    const slug = heading
      .replaceAll(/\]\([^)]*\)/g, '')
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-');
    let anchor = slug;
    for (let repeat = 1; anchors.has(anchor); repeat += 1) anchor = `${slug}-${repeat}`;
    anchors.add(anchor);
  }
  return anchors;
}

const targetOf = (link: string, from: string): string =>
  link.startsWith('#') ? from : join(dirname(from), decodeURIComponent(link.replace(/#.*/, '')));

const { files }: { files: string[] } = JSON.parse(readFileSync('package.json', 'utf8'));

/** npm always packs these three files. Among the patterns of `files`, the last match decides. */
function isPacked(path: string): boolean {
  const match = ['package.json', 'README.md', 'LICENSE', ...files].findLast((pattern) => {
    const source = pattern.replace(/^!/, '').replaceAll('.', '\\.').replaceAll('*', '[^/]*');
    return new RegExp(`^${source}(/|$)`).test(path);
  });
  return match !== undefined && !match.startsWith('!');
}

function resolves(link: string, from: string): boolean {
  const [, anchor] = link.split('#').map(decodeURIComponent);
  const path = targetOf(link, from);
  return existsSync(path) && (anchor === undefined || !path.endsWith('.md') || anchorsOf(path).has(anchor));
}

function relativeLinks(text: string): string[] {
  const prose = withoutCodeBlocks(text).replaceAll(/`[^`\n]*`/g, 'code');
  return [/\]\(([^)\s]+)/g, /^\[[^\]^]+\]: +(\S+)/gm, /\b(?:href|src)="([^"]+)"/g]
    .flatMap((pattern) => matches(prose, pattern))
    .filter((link) => !/^[a-z]+:/.test(link));
}

function expectToResolve(links: readonly { link: string; path: string; from: string }[]): void {
  const broken = links.filter(({ link, from }) => !resolves(link, from));
  expect(broken.map(({ link, path }) => `${path}: ${link}`)).toEqual([]);
}

test('every relative link and anchor resolves', () => {
  const links = pages.flatMap(({ path, text }) =>
    relativeLinks(text).map((link) => ({ link, path, from: path })),
  );
  expect(links).not.toEqual([]);
  expectToResolve(links);
});

test('the pages in the tarball link only to files in the tarball', () => {
  const packed = pages.filter(({ path }) => isPacked(path));
  const outside = packed.flatMap(({ path, text }) =>
    relativeLinks(text)
      .filter((link) => !isPacked(targetOf(link, path)))
      .map((link) => `${path}: ${link}`),
  );
  expect(packed).not.toEqual([]);
  expect(outside).toEqual([]);
});

test('llms.txt is in the tarball, and so is every page that it links to', () => {
  const linked = relativeLinks(readFileSync('llms.txt', 'utf8'));
  expect(linked).not.toEqual([]);
  expect(['llms.txt', ...linked].filter((path) => !existsSync(path) || !isPacked(path))).toEqual([]);
});

test('the index links to every page that is not internal', () => {
  const index = 'docs/README.md';
  const linked = relativeLinks(readFileSync(index, 'utf8')).map((link) => targetOf(link, index));
  const paths = pages.map(({ path }) => path).filter((path) => /^docs\/(?!internals\/)/.test(path));
  expect(paths.filter((path) => path !== index && !linked.includes(path))).toEqual([]);
});

test('every file of the library and every internal page that a page names exists', () => {
  expectToResolve(
    pages.flatMap(({ path, text }) =>
      matches(text, /`((?:lib|docs\/internals)\/[\w./-]*)`/g).map((link) => ({ link, path, from: '.' })),
    ),
  );
});

test('every page that the library names in a message or comment exists', () => {
  expectToResolve(
    librarySources().flatMap(({ path, text }) =>
      matches(text, /(?<![\w/])docs\/[\w/-]+\.md(?:#[\w-]+)?/g).map((link) => ({ link, path, from: '.' })),
    ),
  );
});

test('every decision that the library cites is in a record', () => {
  const records = pages.filter(({ path }) => path.startsWith('docs/internals/adr/'));
  const recorded = records.flatMap(({ text }) => matches(text, /^## (\d{4}):/gm));
  const cited = librarySources().flatMap(({ text }) => matches(text, /(?<=\bADRs? (?:\d{4} and )?)\d{4}/g));
  expect(cited.filter((number) => !recorded.includes(number))).toEqual([]);
});
