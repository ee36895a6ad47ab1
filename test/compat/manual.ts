// The manual of the previous release. Its programs and the names that it shows must keep working. All else may change.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { codeBlocks, matches, withoutCodeBlocks } from '../docs/pages.js';
import { UPGRADE_STEPS } from './upgrade-steps.js';
import { previousRelease } from './versions.js';

/** These pages describe the code or earlier releases, or list every export without showing its use. */
const NOT_IN_MANUAL = /^(internals\/|upgrading\.md|reference\/api\.md)/;

export function page(path: string): string {
  return readFileSync(join(previousRelease.source, path), 'utf8');
}

const docs = readdirSync(join(previousRelease.source, 'docs'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.md') && !NOT_IN_MANUAL.test(file))
  .map((file) => `docs/${file}`);

/** The text of all pages. */
export const manual = ['README.md', 'SECURITY.md', ...docs].map(page).join('\n');

const code = [
  ...codeBlocks(manual).map((block) => block.code),
  ...matches(withoutCodeBlocks(manual), /`[^`\n]+`|^### [A-Z_]+$/gm),
].join('\n');
const identifiers = new Set(matches(code, /\w+/g));
const removed = new Set(UPGRADE_STEPS.flatMap(({ removes = [] }) => removes));

/** Whether the manual shows this name as code, and no upgrade step removes it. */
export function isPromised(name: string): boolean {
  return !removed.has(name) && (/^\w+$/.test(name) ? identifiers.has(name) : code.includes(name));
}
