// Builds llms.txt, the index of the manual for coding assistants. https://llmstxt.org describes the format.
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { matches, withoutCodeBlocks } from './pages.js';

const INDEX = 'docs/README.md';
const RULES = 'docs/guides/common-mistakes.md';

const INSTRUCTIONS = `The API of this package differs from that of BullMQ and \`@nestjs/bullmq\`. Read ${RULES} before you write
any code, and then open only the pages that your task needs. All paths are relative to this file.`;

/** A shorter first sentence, such as "A job is a class.", does not tell a reader what the page is for. */
const MIN_DESCRIPTION_LENGTH = 70;

/** A full stop inside backticks does not end a sentence. */
const SENTENCE = /(?:`[^`]*`|[^`])+?(?:[.?](?= |$)|$)/g;

const read = (path: string): string => withoutCodeBlocks(readFileSync(path, 'utf8'));

const titleOf = (path: string): string => matches(read(path), /^# (.*)/gm)[0] ?? path;

/** The first paragraph under the title, on one line and without links. It is empty if a heading follows the title. */
function introductionOf(path: string): string {
  const paragraphs = read(path).split(/\n{2,}/);
  const first = paragraphs.slice(1).find((paragraph) => !paragraph.startsWith('<!--')) ?? '';
  if (first.startsWith('#')) return '';
  return first
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1')
    .replaceAll('**', '')
    .trim()
    .replace(/:$/, '.');
}

function descriptionOf(path: string): string {
  let description = '';
  for (const sentence of matches(introductionOf(path), SENTENCE)) {
    if (description.length >= MIN_DESCRIPTION_LENGTH) break;
    description += sentence;
  }
  return description;
}

function entryOf(path: string): string {
  const link = `- [${titleOf(path)}](${path})`;
  const description = descriptionOf(path);
  return description === '' ? link : `${link}: ${description}`;
}

/** The sections of the index, each with the pages that it links to, as paths from the package's root. */
function sectionsOfIndex(): { heading: string; paths: string[] }[] {
  const [, ...sections] = read(INDEX).split(/^## /m);
  return sections.map((section) => ({
    heading: section.slice(0, section.indexOf('\n')),
    paths: matches(section, /\]\(([^):#]+\.md)[)#]/g).map((link) => posix.join(posix.dirname(INDEX), link)),
  }));
}

/** The text of llms.txt. A page appears once, in the first section that links to it. */
export function llmsTxt(): string {
  const parts = [`# ${titleOf('README.md')}`, `> ${introductionOf('README.md')}`, INSTRUCTIONS];
  const listed = new Set<string>();
  for (const { heading, paths } of [{ heading: 'Read first', paths: [RULES] }, ...sectionsOfIndex()]) {
    const unlisted = [...new Set(paths)].filter((path) => !listed.has(path));
    for (const path of unlisted) listed.add(path);
    if (unlisted.length > 0) parts.push(`## ${heading}`, unlisted.map(entryOf).join('\n'));
  }
  return `${parts.join('\n\n')}\n`;
}
