import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { mustRun, root } from '../run.mjs';

/** Packs the project into `folder`. Returns the path of the tarball and the files in it. */
export async function pack(folder) {
  const output = await mustRun('npm', ['pack', '--json', '--ignore-scripts', '--pack-destination', folder]);
  // npm 10 prints an array, and npm 12 an object keyed by package name.
  const [packed] = Object.values(JSON.parse(output.slice(output.search(/^[[{]/m))));
  return { tarball: join(folder, packed.filename), files: packed.files.map(({ path }) => path) };
}

const required = ['package.json', 'LICENSE', 'README.md', 'CHANGELOG.md', 'SECURITY.md', 'llms.txt'];
const requiredFolders = ['docs/', 'migrations/'];
const expected = [
  /^(package\.json|LICENSE|README\.md|CHANGELOG\.md|SECURITY\.md|llms\.txt)$/,
  /^dist\/lib\/.+\.(js|d\.ts)$/,
  /^docs\/(?!internals\/).+\.(md|svg|png)$/,
  /^docs\/deploying\/.*(Dockerfile|\.(ya?ml|service|cjs))$/,
  /^migrations\/.+\.(sql|js|ts|md)$/,
];

/** The tarball holds code, types, migrations, documents and licence, and nothing else. */
export async function checkFiles({ files }) {
  const { exports } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
  const targets = Object.values(exports).flatMap((entry) =>
    typeof entry === 'string' ? [entry] : Object.values(entry),
  );
  const wanted = [...required, ...targets.map((target) => target.replace(/^\.\//, ''))];
  const missing = [
    ...new Set(wanted.filter((file) => !files.includes(file))),
    ...requiredFolders.filter((folder) => !files.some((file) => file.startsWith(folder))),
  ];
  const unexpected = files.filter((file) => !expected.some((pattern) => pattern.test(file)));
  if (missing.length > 0) throw new Error(`The tarball lacks ${missing.join(', ')}`);
  if (unexpected.length > 0) throw new Error(`The tarball should not contain ${unexpected.join(', ')}`);
}

/** A dry run of `npm publish` has no warning about the package. It needs no account, so npm may ask for a login. */
export async function checkDryRun() {
  const output = await mustRun('npm', ['publish', '--dry-run', '--loglevel=notice', '--color=false']);
  const warnings = output
    .split('\n')
    .filter((line) => /^npm warn/i.test(line) && !line.includes('logged in'));
  if (warnings.length > 0) throw new Error(warnings.join('\n'));
  if (!output.includes('public access')) throw new Error('npm would not publish the package as public.');
}
