// Keeps what runs found in docs/performance/, and makes the page and the chart of all that is kept.
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { format, resolveConfig } from 'prettier';
import { comparisons } from '../contestants.mjs';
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

/** As `prettier --check` expects it. */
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

export async function writePage() {
  await mkdir(folder, { recursive: true });
  const kept = new Set(await readdir(folder));
  const runs = [];
  for (const backend of Object.keys(comparisons)) {
    if (!kept.has(`${backend}.json`)) continue;
    const run = JSON.parse(await readFile(new URL(`${backend}.json`, folder), 'utf8'));
    runs.push({ run, notes: await readOr(new URL(`${backend}.notes.md`, folder), null) });
  }
  await writeFile(new URL('drain.svg', folder), chartOf(runs.map(({ run }) => run)));
  await write(page, pageOf(runs));
}
