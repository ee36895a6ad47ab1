// Reads the steps of the getting started guide. A comment before a code block gives its meaning:
//   <!-- run -->                   commands that exit
//   <!-- start: worker -->         a command that keeps running, in a terminal with this name
//   <!-- stop: worker -->          Ctrl-C there; no block
//   <!-- prints -->                what the commands before it print, or <!-- prints: worker --> that terminal
//   <!-- file: test/docs/getting-started/<stage>/a.ts -->   an example, which becomes src/a.ts of the new project
//   <!-- write: .env -->           any other whole file of the new project
//   <!-- adds to: a.json -->       members of an existing JSON file
// With ", on nest 11" or ", on postgres and node 20" the step runs only under those conditions.
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from '../../run.mjs';

const examples = 'test/docs/getting-started/';
const comment = /^<!-- (run|start|stop|prints|file|write|adds to)(?:: (\S+?))?(?:, on (.+))? -->$/;
/** Markers of the checks in test/docs. */
const otherComment = /^<!-- (\/?generated|external names|not compiled|prettier-ignore)/;
const fence = /^```\w*$/;

/** Returns the path that an example file gets in the new project. */
function placeOf(file) {
  return file.slice(examples.length).replace(/^[^/]+\//, 'src/');
}

/** Returns the text of the first code block after a line. */
function blockAfter(lines, index) {
  const first = lines.findIndex((line, at) => at > index && line !== '');
  if (!fence.test(lines[first] ?? '')) throw new Error(`Expected a code block after ${lines[index]}`);
  const last = lines.indexOf('```', first);
  return lines.slice(first + 1, last).join('\n');
}

/** The steps of the page: `{ verb, name, conditions, text, section }`. A file's name is its path in the project. */
export function readPage(page) {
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
    if (verb === 'file' && !name.startsWith(examples)) continue;
    steps.push({
      verb,
      name: verb === 'file' ? placeOf(name) : name,
      conditions: on?.split(' and ') ?? [],
      text: verb === 'stop' ? '' : blockAfter(lines, index),
      section,
    });
  }
  return steps;
}

/** The steps of the walkthrough: the one page below docs/ that has `run` steps. */
export async function readWalkthrough() {
  const docs = join(root, 'docs');
  const files = (await readdir(docs, { recursive: true })).filter((file) => file.endsWith('.md'));
  const pages = await Promise.all(files.map((file) => readFile(join(docs, file), 'utf8')));
  const found = pages.filter((page) => /^<!-- run\b/m.test(page));
  if (found.length !== 1)
    throw new Error(`Expected one page with <!-- run --> steps, but got ${found.length}`);
  return readPage(found[0]);
}
