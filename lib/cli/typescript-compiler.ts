// Compiles single files with the TypeScript and the tsconfig.json of the user's project. It checks no types.
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import type TypeScript from 'typescript';
import { requireThrough } from '../internal/peer.js';

export type Compile = (source: string, fileName: string, isEsm: boolean) => string;

/** Returns a compiler for the file at `path` and its imports, or null if the project has none. */
export function projectCompiler(path: string): Compile | null {
  const ts = findTypeScript(path);
  if (ts === null) return null;
  const options = compilerOptions(ts, path);
  return (source, fileName, isEsm) => {
    const { outputText, diagnostics = [] } = ts.transpileModule(source, {
      fileName,
      compilerOptions: { ...options, module: isEsm ? ts.ModuleKind.ESNext : ts.ModuleKind.CommonJS },
      reportDiagnostics: true,
    });
    // The others are about the options, which the build checks.
    const error = diagnostics.find(({ file }) => file !== undefined);
    if (error === undefined) return outputText;
    const host = { getCanonicalFileName: String, getCurrentDirectory: () => '', getNewLine: () => ' ' };
    throw new SyntaxError(ts.formatDiagnostic(error, host).trim());
  };
}

/** TypeScript 7 has no `transpileModule()`, but Nest's CLI depends on a version that does. */
function findTypeScript(path: string): typeof TypeScript | null {
  const fromProject = createRequire(path);
  const candidates = [
    () => fromProject('typescript'),
    () => requireThrough(fromProject.resolve('@nestjs/cli/package.json'), 'typescript'),
  ];
  for (const load of candidates) {
    try {
      const ts = load();
      if (typeof ts.transpileModule === 'function') return ts;
    } catch {
      // It is not installed.
    }
  }
  return null;
}

function compilerOptions(ts: typeof TypeScript, path: string): TypeScript.CompilerOptions {
  const options = readTsconfig(ts, path);
  const { module = ts.ModuleKind.NodeNext, target = ts.ScriptTarget.ES2021 } = options;
  return {
    // Every Nest project has these two, but perhaps in another file.
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    // The project's `module` and `target` imply these two, and are replaced.
    ...(module >= ts.ModuleKind.Node16 && { esModuleInterop: true }),
    useDefineForClassFields: target >= ts.ScriptTarget.ES2022,
    ...options,
    target: ts.ScriptTarget.ES2022,
    importHelpers: false,
    sourceMap: false,
    inlineSourceMap: false,
  };
}

function readTsconfig(ts: typeof TypeScript, path: string): TypeScript.CompilerOptions {
  const file = ts.findConfigFile(dirname(path), (name) => ts.sys.fileExists(name));
  if (file === undefined) return {};
  // The list of the project's files is not needed.
  const host = { ...ts.sys, readDirectory: () => [], onUnRecoverableConfigFileDiagnostic: () => undefined };
  return ts.getParsedCommandLineOfConfigFile(file, undefined, host)?.options ?? {};
}
