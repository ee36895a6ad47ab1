// Loads a TypeScript file and its imports without a build. jiti resolves the imports and runs the files.
import { dirname } from 'node:path';
import { createJiti, type JitiOptions } from 'jiti';
import { packageTypeIn } from './package-json.js';
import { type Compile, projectCompiler } from './typescript-compiler.js';

/** jiti would compile an ES module that CommonJS requires. That would make a second instance of Nest and of this package. */
const LOAD_WITH_NODE = "module.exports = require('node:module').createRequire(__filename)(__filename);";

/**
 * Compiles with the project's TypeScript, so that decorators work as in the build. A production image has no TypeScript.
 * There jiti's own compiler is used, which cannot compile decorated properties.
 */
export async function importTypeScript(path: string): Promise<{ default?: unknown }> {
  const compile = projectCompiler(path);
  try {
    const loader = createJiti(path, {
      fsCache: false,
      moduleCache: false,
      tryNative: false,
      tsconfigPaths: path,
      // This would unwrap a connection called "default", and remember exports that a circular import has not yet set.
      interopDefault: false,
      transform: transformWith(compile, path),
    });
    const exported = await loader.import<{ default?: unknown }>(path);
    // As in Node, the default export of a CommonJS module is all of its exports.
    return Object.hasOwn(Object(exported), '__esModule') ? exported : { default: exported };
  } catch (cause) {
    throw cause instanceof Error ? new Error(explain(cause, compile !== null), { cause }) : cause;
  }
}

function transformWith(compile: Compile | null, path: string): NonNullable<JitiOptions['transform']> {
  const builtIn = createJiti(path, { fsCache: false });
  return (file) => {
    if (!file.ts) return { code: LOAD_WITH_NODE };
    const { source, filename = path } = file;
    const isEsm = isEsModule(filename);
    // A CommonJS file requires its imports, and an ES module awaits them.
    const format = isEsm ? {} : { async: false, interopDefault: true };
    // jiti runs a file as a function, so it also rewrites the imports and `import.meta` of compiled code.
    const compiled = compile && { ts: false, source: compile(source, filename, isEsm) };
    return { code: builtIn.transform({ ...file, ...format, ...compiled }) };
  };
}

function isEsModule(file: string): boolean {
  return /\.[cm]ts$/.test(file) ? file.endsWith('.mts') : packageTypeIn(dirname(file)) === 'module';
}

function explain(error: NodeJS.ErrnoException, hasCompiler: boolean): string {
  const problem = error.message
    .replace(/\nRequire stack:\n- (.*)[^]*/, ' in $1')
    .replaceAll(/\s*\n\s*/g, ' ');
  if (error.code?.endsWith('MODULE_NOT_FOUND'))
    return `${problem}. Check that the file or package exists here, and that the nearest tsconfig.json has your path aliases.`;
  if (/^File '.*' not found/.test(problem))
    return `${problem} A tsconfig.json extends that file, so copy or install it too.`;
  if (!hasCompiler && /^(TRANSFORM_ERROR|Decorating class property)/.test(problem))
    return `${problem} This code needs the package typescript, version 5 or 6. Install it, or import fewer files into the connections file.`;
  return problem;
}
