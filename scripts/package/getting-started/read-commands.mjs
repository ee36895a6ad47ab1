// Finds the CLI and worker commands in the `sh` blocks of the manual. A comment before a block changes what is expected:
//   <!-- not run: reason -->        the block needs something that the tutorial's application cannot be given
//   <!-- exits with 1: reason -->   its commands end with this exit code
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from '../../run.mjs';
import { MONOREPO_GUIDE, TUTORIAL } from './read-page.mjs';

const BLOCK = /^(?: *<!-- (.*) -->\n+)? *```(?:sh|bash|shell)\n([^]*?)^ *```$/gm;
const COMMAND = /\bnpx kinetis-queue\b|\bnode (\S+ )*dist\/worker\b/;

/** Returns `{ line, variables, commands, exitCode }` for each block of a page that has commands to run. */
export function commandBlocksIn(page) {
  return [...page.matchAll(BLOCK)].flatMap(({ 1: marker = '', 2: text, index }) => {
    const lines = text
      .replaceAll(/ *\\\n */g, ' ')
      .split('\n')
      .map((line) => line.replace(/(^| )#.*/, '').trim());
    const commands = lines.filter((line) => COMMAND.test(line));
    if (commands.length === 0 || /^not run: \S/.test(marker)) return [];
    return {
      line: page.slice(0, index).split('\n').length,
      variables: lines.filter((line) => line.startsWith('export ')),
      commands,
      exitCode: Number(/^exits with (\d+): \S/.exec(marker)?.[1] ?? 0),
    };
  });
}

/** Returns `{ path, blocks }` for each page with commands. A guide that builds its own project runs its commands there. */
export async function pagesWithCommands() {
  const docs = (await readdir(join(root, 'docs'), { recursive: true })).map((file) => `docs/${file}`);
  const pages = [];
  for (const path of ['README.md', ...docs.sort()]) {
    if (
      !path.endsWith('.md') ||
      path.startsWith('docs/internals/') ||
      [TUTORIAL, MONOREPO_GUIDE].includes(path)
    )
      continue;
    const blocks = commandBlocksIn(await readFile(join(root, path), 'utf8'));
    if (blocks.length > 0) pages.push({ path, blocks });
  }
  return pages;
}
