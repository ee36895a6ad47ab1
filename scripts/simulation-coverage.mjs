// Turns V8's coverage of the simulation's bundle into the line coverage of each folder in lib/features.
import { readdir, readFile } from 'node:fs/promises';
import { SourceMap } from 'node:module';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';

const LEAST_PERCENT = 90;

/** Returns 1 for each character of the bundle that has run. V8 lists a range before those inside it. */
async function charactersRun(bundle, length) {
  const folder = dirname(bundle);
  const [report] = (await readdir(folder)).filter((name) => name.startsWith('coverage-'));
  const { result } = JSON.parse(await readFile(join(folder, report), 'utf8'));
  const { functions } = result.find(({ url }) => url === pathToFileURL(bundle).href);
  const hasRun = new Uint8Array(length);
  for (const { startOffset, endOffset, count } of functions.flatMap(({ ranges }) => ranges))
    hasRun.fill(Math.sign(count), startOffset, endOffset);
  return hasRun;
}

/**
 * Returns whether each line has run, by its file in lib/features and its number. A line counts if it gives the bundle a
 * name or a keyword, which leaves out comments, types and lone brackets. It has run if one of those has.
 */
async function linesRun(bundle) {
  const code = await readFile(bundle, 'utf8');
  const map = new SourceMap(JSON.parse(await readFile(`${bundle}.map`, 'utf8')));
  const hasRun = await charactersRun(bundle, code.length);
  const files = new Map();
  let offset = 0;
  for (const [row, text] of code.split('\n').entries()) {
    for (const { index } of text.matchAll(/[\w$]+/g)) {
      const { generatedLine, originalSource, originalLine } = map.findEntry(row, index);
      const file = generatedLine === row && originalSource?.split('lib/features/')[1];
      if (!file) continue;
      const lines = files.get(file) ?? files.set(file, new Map()).get(file);
      lines.set(originalLine + 1, lines.get(originalLine + 1) || hasRun[offset + index] === 1);
    }
    offset += text.length + 1;
  }
  return files;
}

/** Prints the coverage that V8 has written next to the bundle. Returns whether every feature has enough. */
export async function reportCoverage(bundle) {
  const features = new Map();
  for (const [file, lines] of await linesRun(bundle)) {
    const [feature] = file.split('/');
    const missed = [...lines].filter(([, hasRun]) => !hasRun).map(([line]) => line);
    features.set(feature, [...(features.get(feature) ?? []), { file, count: lines.size, missed }]);
  }
  let isEnough = true;
  console.log('Line coverage of lib/features:');
  for (const feature of [...features.keys()].sort()) {
    const files = features.get(feature);
    const count = files.reduce((sum, each) => sum + each.count, 0);
    const run = count - files.flatMap(({ missed }) => missed).length;
    const percent = Math.floor((1_000 * run) / count) / 10;
    console.log(`  ${feature.padEnd(14)}${percent.toFixed(1).padStart(5)} %  ${run} of ${count} lines`);
    if (percent >= LEAST_PERCENT) continue;
    isEnough = false;
    for (const { file, missed } of files.filter((each) => each.missed.length > 0))
      console.log(`    Not run in ${file}: ${rangesOf(missed)}`);
  }
  if (!isEnough)
    console.log(
      `Every feature needs ${LEAST_PERCENT} %. Run more seeds, or make the simulation use those lines.`,
    );
  return isEnough;
}

function rangesOf(lines) {
  const ranges = [];
  for (const line of lines.toSorted((a, b) => a - b))
    if (ranges.at(-1)?.at(-1) === line - 1) ranges.at(-1)[1] = line;
    else ranges.push([line]);
  return ranges.map((range) => range.join('-')).join(', ');
}
