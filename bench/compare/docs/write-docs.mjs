// Saves results in docs/performance/, and builds the page and the chart from all saved results.
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { posix } from 'node:path';
import { format, resolveConfig } from 'prettier';
import { comparisons } from '../libraries.mjs';
import { mergeRecords } from '../record.mjs';
import { chartOf } from './chart.mjs';
import { pageOf } from './page.mjs';

const docs = new URL('../../../docs/', import.meta.url);
const folder = new URL('performance/', docs);
const page = new URL('performance.md', docs);

const readOr = async (url, missing) =>
  readFile(url, 'utf8').catch((error) => {
    if (error.code === 'ENOENT') return missing;
    throw error;
  });

/** Formats the text so that `prettier --check` passes. */
async function write(url, text) {
  const options = { ...(await resolveConfig(page)), filepath: url.pathname };
  await writeFile(url, await format(text, options));
}

export async function keepRecord(run) {
  await mkdir(folder, { recursive: true });
  const file = new URL(`${run.backend}.json`, folder);
  const kept = JSON.parse(await readOr(file, 'null'));
  await write(file, JSON.stringify(mergeRecords(kept, run)));
}

/** The text of each `<name>.notes.md`, by name, with its links made relative to the page. */
async function readNotes(files) {
  const notes = {};
  for (const file of files.filter((name) => name.endsWith('.notes.md'))) {
    const text = await readFile(new URL(file, folder), 'utf8');
    notes[file.replace('.notes.md', '')] = text.replaceAll(/\]\((?![a-z]+:|#)([^)]+)\)/g, (_, link) => {
      return `](${posix.join('performance', link)})`;
    });
  }
  return notes;
}

export async function writePage() {
  const files = await readdir(folder);
  const runs = [];
  for (const backend of Object.keys(comparisons)) {
    if (!files.includes(`${backend}.json`)) continue;
    runs.push(JSON.parse(await readFile(new URL(`${backend}.json`, folder), 'utf8')));
  }
  await writeFile(new URL('drain.svg', folder), chartOf(runs));
  await write(page, pageOf(runs, await readNotes(files)));
}
