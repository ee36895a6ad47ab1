// Reads the steps of a guide that builds a project. A comment before a code block gives its meaning:
//   <!-- run -->                   commands that exit
//   <!-- start: worker -->         a command that keeps running, in a terminal with this name
//   <!-- stop: worker -->          Ctrl-C there; no block
//   <!-- prints -->                what the commands before it print, or <!-- prints: worker --> that terminal
//   <!-- file: test/docs/getting-started/shop/a.ts -->   an example, which becomes src/a.ts of the new project
//   <!-- write: .env -->           any other whole file of the new project
//   <!-- adds to: a.json b.json#key -->   members of existing JSON files
//   <!-- changes: src/a.ts -->     a diff of an existing file
// With ", on nest 11" the step runs only under that condition.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from '../../run.mjs';

/** Where a page's example files are, in this repository and in the new project. */
const SHOP = { from: 'test/docs/getting-started/shop/', to: 'src/' };
const comment = /^<!-- (run|start|stop|prints|file|write|adds to|changes)(?:: ([^,]+))?(?:, on (.+))? -->$/;
/** Markers of the checks in test/docs. */
const otherComment = /^<!-- (\/?generated|external names|not compiled|prettier-ignore)/;
const fence = /^```\w*$/;

/** Returns the text of the first code block after a line. */
function blockAfter(lines, index) {
  const first = lines.findIndex((line, at) => at > index && line !== '');
  if (!fence.test(lines[first] ?? '')) throw new Error(`Expected a code block after ${lines[index]}`);
  const last = lines.indexOf('```', first);
  return lines.slice(first + 1, last).join('\n');
}

/** The steps of the page: `{ verb, name, conditions, text, section }`. A file's name is its path in the project. */
export function readPage(page, examples = SHOP) {
  const lines = page.split('\n');
  const steps = [];
  let section = '';
  for (const [index, line] of lines.entries()) {
    if (line.startsWith('## ')) section = line.slice(3);
    const [, verb, name, on] = comment.exec(line) ?? [];
    if (verb === undefined) {
      if (line.startsWith('<!--') && !otherComment.test(line))
        throw new Error(`Expected a step, but got ${line}`);
      continue;
    }
    if (verb === 'file' && !name.startsWith(examples.from)) continue;
    steps.push({
      verb,
      name: verb === 'file' ? name.replace(examples.from, examples.to) : name,
      conditions: on?.split(' and ') ?? [],
      text: verb === 'stop' ? '' : blockAfter(lines, index),
      section,
    });
  }
  return steps;
}

export const TUTORIAL = 'docs/guides/getting-started.md';
export const MONOREPO_GUIDE = 'docs/guides/separate-api-and-worker.md';

export async function readWalkthrough() {
  return readPage(await readFile(join(root, TUTORIAL), 'utf8'));
}
