// @module-tag no-server
import { existsSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { sourceMutants } from './index.js';
import { patched } from './mutant.js';

// Only the release tier runs the mutants. This notices much sooner that one no longer fits the source.
test.each(Object.entries(sourceMutants))('the mutant "%s" still applies', (_, { patches, caughtBy }) => {
  const sources = new Map();
  for (const patch of patches) {
    sources.set(patch.file, patched(sources.get(patch.file) ?? readFileSync(patch.file, 'utf8'), patch));
  }
  expect('file' in caughtBy && !existsSync(caughtBy.file)).toBe(false);
});
