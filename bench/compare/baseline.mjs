// Runs the drivers of this checkout on the library of another. The other checkout's drivers would ignore a newer option, and
// so measure something else under the same name.
import { registerHooks } from 'node:module';

const HERE = new URL('.', import.meta.url).href;

/** From now on, the files of this folder get `dist/` and their packages, such as Nest, from `checkout`. */
export function importPackagesFrom(checkout) {
  registerHooks({
    resolve(specifier, context, nextResolve) {
      const isBenchFile = specifier.startsWith('.') && !specifier.includes('/dist/');
      if (isBenchFile || !context.parentURL?.startsWith(HERE)) return nextResolve(specifier, context);
      const parentURL = context.parentURL.replace(HERE, `${checkout}bench/compare/`);
      return nextResolve(specifier, { ...context, parentURL });
    },
  });
}
