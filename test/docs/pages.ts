import { readdirSync, readFileSync } from 'node:fs';

export interface Page {
  readonly path: string;
  readonly text: string;
}

export interface CodeBlock {
  readonly language: string;
  readonly code: string;
  /** The line of the opening fence, from 1. */
  readonly line: number;
  /** The content of the HTML comment right before the block, or an empty string. */
  readonly marker: string;
}

/** The files below a folder whose names end with `suffix`, as paths from the repository's root. */
export function filesIn(folder: string, suffix: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(suffix))
    .map((file) => `${folder}/${file}`)
    .sort();
}

const read = (path: string): Page => ({ path, text: readFileSync(path, 'utf8') });

/** Every Markdown file in the repository's root and below docs/. */
export const pages: readonly Page[] = [
  ...readdirSync('.').filter((file) => file.endsWith('.md')),
  ...filesIn('docs', '.md'),
].map(read);

export const librarySources = (): readonly Page[] => filesIn('lib', '.ts').map(read);

const FENCED = /^( *)(`{3,}|~{3,})(\w*).*\n([^]*?)^ *\2$/gm;

export function codeBlocks(text: string): CodeBlock[] {
  return [...text.matchAll(FENCED)].map(({ 3: language = '', 4: code = '', index }) => {
    const before = text.slice(0, index);
    const lastLine = before.trimEnd().split('\n').at(-1) ?? '';
    const marker = /^ *<!-- (.*) -->$/.exec(lastLine)?.[1] ?? '';
    return { language, code, line: before.split('\n').length, marker };
  });
}

export const withoutCodeBlocks = (text: string): string => text.replaceAll(FENCED, '');

/** The first group of every match, or the whole match if the pattern has no group. */
export const matches = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([whole, group]) => group ?? whole);
