import { parse } from 'acorn';
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import ts from 'typescript';
import { mustRun, nativeTsc, root } from '../run.mjs';

const lib = join(root, 'dist/lib');
const options = { ecmaVersion: 'latest', sourceType: 'module' };

/** Returns the required packages (dependencies and required peers), the optional peers, and the exported subpaths. */
async function packages() {
  const manifest = JSON.parse(await readFile(join(root, 'package.json'), 'utf8'));
  const optional = Object.keys(manifest.peerDependenciesMeta);
  const required = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies });
  const subpaths = Object.keys(manifest.exports).filter((name) => name !== '.' && !name.endsWith('.json'));
  return { required, optional, subpaths: subpaths.map((name) => name.slice(2)) };
}

const packageOf = (specifier) =>
  specifier
    .split('/')
    .slice(0, specifier.startsWith('@') ? 2 : 1)
    .join('/');
const builtFiles = async () =>
  (await readdir(lib, { recursive: true })).filter((file) => file.endsWith('.js'));
const isRelative = (specifier) => specifier.startsWith('.');

const declarationOf = (path) => path.replace(/\.js$/, '.d.ts');

/** Follows the relative imports of `entry`, and maps each file to the packages that it imports. */
async function packagesByFile(entry, importsOf, toFile) {
  const named = new Map();
  const waiting = [entry];
  for (let file = waiting.pop(); file !== undefined; file = waiting.pop()) {
    if (named.has(file)) continue;
    const specifiers = importsOf(await readFile(file, 'utf8'), file);
    named.set(
      file,
      specifiers
        .filter((specifier) => !isRelative(specifier) && !specifier.startsWith('node:'))
        .map(packageOf),
    );
    waiting.push(...specifiers.filter(isRelative).map((specifier) => toFile(join(dirname(file), specifier))));
  }
  return named;
}

function assertOnlyImports(named, allowed, what) {
  const wrong = [...named].flatMap(([file, names]) =>
    names.filter((name) => !allowed.includes(name)).map((name) => `${relative(root, file)} imports ${name}`),
  );
  if (wrong.length > 0) throw new Error(`${what}: ${[...new Set(wrong)].join('; ')}`);
}

/** Returns a declaration file's imports, `import('x')` types and type references. */
function declaredImports(text) {
  const { importedFiles, typeReferenceDirectives } = ts.preProcessFile(text, true, true);
  return [...importedFiles, ...typeReferenceDirectives.filter(({ fileName }) => fileName !== 'node')].map(
    ({ fileName }) => fileName,
  );
}

/** The types of `.` import no optional peer, and the types of a subpath import only declared packages. */
export async function checkDeclarations() {
  const { required, optional, subpaths } = await packages();
  const main = await packagesByFile(join(lib, 'index.d.ts'), declaredImports, declarationOf);
  assertOnlyImports(main, required, 'the types of "." need more than the required packages');
  for (const subpath of subpaths) {
    const declarations = await packagesByFile(join(lib, `${subpath}.d.ts`), declaredImports, declarationOf);
    assertOnlyImports(
      declarations,
      [...required, ...optional],
      `the types of "./${subpath}" need an undeclared package`,
    );
  }
}

/** The compiler reads every declaration of the tarball when an application imports all of its paths. */
export async function checkReachableDeclarations({ files }) {
  const { subpaths } = await packages();
  const entries = ['index', ...subpaths].map((name) => join(lib, `${name}.d.ts`));
  const flags = ['--ignoreConfig', '--listFilesOnly', '--module', 'nodenext'];
  const listed = await mustRun(process.execPath, [nativeTsc(), ...flags, ...entries]);
  const unread = files.filter((file) => /^dist\/.+\.d\.ts$/.test(file) && !listed.includes(`/${file}`));
  if (unread.length > 0) throw new Error(`No import path reaches ${unread.join(', ')}`);
}

function staticImports(text) {
  return parse(text, options)
    .body.filter(({ type, source }) => /^(Import|Export)/.test(type) && source)
    .map(({ source }) => source.value);
}

function allowedStatically(entry, required, optional) {
  if (['sql', 'redis', 'rabbitmq', 'sqs'].includes(entry)) return ['valibot', 'semver'];
  // An application imports it before the instrumentation has patched Nest.
  if (entry === 'opentelemetry') return ['valibot', 'semver', '@opentelemetry/api'];
  if (entry === 'cli/bin') return required;
  // string-width is only an ES module, which Jest would have to transform. Only the CLI needs dotenv.
  const loadable = required.filter((name) => name !== 'string-width' && name !== 'dotenv');
  return ['health', 'bull-board', 'event-emitter'].includes(entry) ? [...loadable, ...optional] : loadable;
}

/**
 * Optional peers are imported dynamically by the backends, so that a missing one is an error that names it. A subpath
 * that is made for one peer (./health, ./event-emitter, ./bull-board) may import that one statically.
 */
export async function checkStaticImports() {
  const { required, optional, subpaths } = await packages();
  for (const entry of ['index', 'cli/bin', ...subpaths]) {
    const named = await packagesByFile(join(lib, `${entry}.js`), staticImports, (path) => path);
    assertOnlyImports(named, allowedStatically(entry, required, optional), `${entry}.js loads too much`);
  }
}

/** CommonJS applications, Jest and bundlers cannot load `import.meta` or a top-level await. */
export async function checkSyntax() {
  const wrong = [];
  for (const file of await builtFiles()) {
    const program = parse(await readFile(join(lib, file), 'utf8'), options);
    wrong.push(...unsupportedSyntax(program, true).map((what) => `${file}: ${what}`));
  }
  if (wrong.length > 0) throw new Error(wrong.join('; '));
}

function unsupportedSyntax(node, topLevel) {
  const found = [];
  if (node.type === 'MetaProperty' && node.meta.name === 'import') found.push('import.meta');
  if (topLevel && (node.type === 'AwaitExpression' || node.await === true)) found.push('top-level await');
  const inside = topLevel && !node.type.includes('Function');
  for (const child of Object.values(node).flat()) {
    if (typeof child?.type === 'string') found.push(...unsupportedSyntax(child, inside));
  }
  return found;
}
