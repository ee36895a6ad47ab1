// Saves results in docs/performance/, and fills the marked parts of the performance page and the README from them.
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { formatted } from '../../../scripts/format.mjs';
import { comparisons, KEPT_BACKENDS } from '../libraries.mjs';
import { chartOf } from './chart.mjs';
import { comparisonParts } from './page.mjs';
import { productionParts } from './production.mjs';

const PAGE = 'docs/performance.md';
const PART = /^(<!-- measured: (\S+) -->)$[^]*?^(<!-- \/measured -->)$/gm;

const pathOf = (file) => fileURLToPath(new URL(`../../../${file}`, import.meta.url));
const resultPath = (name) => pathOf(`docs/performance/${name}.json`);
const keptNameOf = (backend) => `${backend}-kept`;

async function writeFormatted(filepath, text) {
  await writeFile(filepath, await formatted(filepath, text));
}

export async function saveResult(name, result) {
  await mkdir(pathOf('docs/performance'), { recursive: true });
  await writeFormatted(resultPath(name), JSON.stringify(result));
}

/** A run with --kept has its own file. The next whole run of that backend has newer figures, and deletes it. */
export async function saveComparison(result, { isKeptOnly }) {
  const keptName = keptNameOf(result.backend);
  await saveResult(isKeptOnly ? keptName : result.backend, result);
  if (!isKeptOnly) await rm(resultPath(keptName), { force: true });
}

const readResult = async (path) => JSON.parse(await readFile(path, 'utf8'));

/** Parts of another benchmark stay as they are. */
async function fillParts(file, parts, saved) {
  const text = (await readFile(pathOf(file), 'utf8')).replaceAll(PART, (part, start, name, end) =>
    name in parts ? [start, parts[name](saved), end].join('\n\n') : part,
  );
  await writeFormatted(pathOf(file), text);
}

export async function writeProductionDocs() {
  const path = resultPath('production');
  if (existsSync(path)) await fillParts(PAGE, productionParts, await readResult(path));
}

export async function writeDocs() {
  const files = Object.keys(comparisons).map(resultPath).filter(existsSync);
  if (files.length === 0) throw new Error('There are no saved results. Run a comparison with --write-docs.');
  const results = await Promise.all(files.map(readResult));
  if (new Set(results.map(({ machine }) => machine)).size > 1) {
    throw new Error(
      'The results are saved, but the page was not updated, because others are from another machine. Measure those backends here too.',
    );
  }
  const keptFiles = KEPT_BACKENDS.flatMap(
    (backend) => [keptNameOf(backend), backend].map(resultPath).find(existsSync) ?? [],
  );
  const saved = { whole: results, kept: await Promise.all(keptFiles.map(readResult)) };
  await writeProductionDocs();
  await fillParts('README.md', comparisonParts, saved);
  await writeFile(pathOf('docs/performance/drain.svg'), chartOf(saved));
  await fillParts(PAGE, comparisonParts, saved);
}
