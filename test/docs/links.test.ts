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

function resolves(link: string, from: string): boolean {
  const [target = '', anchor] = link.split('#').map(decodeURIComponent);
  const path = target === '' ? from : join(dirname(from), target);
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

test('every file of the library that a page names exists', () => {
  expectToResolve(
    pages.flatMap(({ path, text }) =>
      matches(text, /`(lib\/[\w./-]+\.\w+)`/g).map((link) => ({ link, path, from: '.' })),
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
