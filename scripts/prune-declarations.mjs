// Removes the declarations that no import path reaches, from the folder that is given as an argument.
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import ts from 'typescript';
import { root } from './run.mjs';

const folder = resolve(process.argv[2]);
const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const entries = Object.values(exports).flatMap(({ types }) => types ?? []);

const reached = new Set(entries.map((file) => join(folder, relative('dist/lib', file))));
// The loop also visits the files that it adds.
for (const file of reached) {
  for (const { fileName } of ts.preProcessFile(readFileSync(file, 'utf8')).importedFiles) {
    if (fileName.startsWith('.')) reached.add(join(dirname(file), fileName.replace(/\.js$/, '.d.ts')));
  }
}

for (const file of readdirSync(folder, { recursive: true })) {
  if (file.endsWith('.d.ts') && !reached.has(join(folder, file))) rmSync(join(folder, file));
}
