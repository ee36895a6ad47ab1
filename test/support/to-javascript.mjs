import { createRequire } from 'node:module';
import { transformSync } from 'rolldown/utils';

const compilerOptions = {
  target: 'es2022',
  module: 'esnext',
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
};

/** Compiles one TypeScript file. Oxc is far faster, but its output for decorators needs helpers that only a bundler provides. */
export function toJavaScript(source, fileName) {
  if (/^\s*@\w+\(/m.test(source)) {
    const typescript = createRequire(import.meta.url)('typescript');
    return typescript.transpileModule(source, { compilerOptions, fileName }).outputText;
  }
  const { code, errors } = transformSync(fileName, source, { lang: 'ts', target: 'es2022', tsconfig: false });
  if (errors.length > 0) throw errors[0];
  return code;
}
