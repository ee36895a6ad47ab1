// Saves results in docs/performance/, and fills the marked parts of the performance page and the README from them.
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { formatted } from '../../../scripts/format.mjs';
import { comparisons, KEPT_COLUMNS } from '../libraries.mjs';
import { chartOf } from './chart.mjs';
import { parts } from './page.mjs';

const MOST_WORDS = 1_500;
const PART = /^(<!-- measured: (\S+) -->)$[^]*?^(<!-- \/measured -->)$/gm;

const pathOf = (file) => fileURLToPath(new URL(`../../../${file}`, import.meta.url));
const resultPath = (backend) => pathOf(`docs/performance/${backend}.json`);

async function writeFormatted(filepath, text) {
  await writeFile(filepath, await formatted(filepath, text));
}

export async function saveResult(result) {
  await mkdir(pathOf('docs/performance'), { recursive: true });
  await writeFormatted(resultPath(result.backend), JSON.stringify(result));
}

/** Replaces the table "Jobs kept" in the saved result. The page compares its libraries only with each other. */
export async function saveKept({ figures, ...kept }) {
  if (kept.failures.length > 0)
    throw new Error('A measurement failed, so the saved figures were not replaced.');
  const saved = JSON.parse(await readFile(resultPath(kept.backend), 'utf8'));
  for (const name of KEPT_COLUMNS) saved.figures[name] = { ...saved.figures[name], ...figures[name] };
  await saveResult({ ...saved, kept });
}

async function fillParts(file, results) {
  const text = (await readFile(pathOf(file), 'utf8')).replaceAll(PART, (_, start, name, end) =>
    [start, parts[name](results), end].join('\n\n'),
  );
  await writeFormatted(pathOf(file), text);
  return text;
}

export async function writeDocs() {
  const files = Object.keys(comparisons).map(resultPath).filter(existsSync);
  if (files.length === 0) throw new Error('There are no saved results. Run a comparison with --write-docs.');
  const results = await Promise.all(files.map(async (file) => JSON.parse(await readFile(file, 'utf8'))));
  await writeFile(pathOf('docs/performance/drain.svg'), chartOf(results));
  await fillParts('README.md', results);
  const page = await fillParts('docs/performance.md', results);
  const words = page.replaceAll(/<!--.*?-->/g, '').match(/\S*\w\S*/g).length;
  console.error(`docs/performance.md has ${words} words, and its limit is ${MOST_WORDS}.`);
  if (words > MOST_WORDS) process.exitCode = 1;
}
