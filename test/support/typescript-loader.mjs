// Lets `node --import <this file> child.ts` run the sources as they are, for tests that need a process of their own.
import { existsSync, readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { toJavaScript } from './to-javascript.mjs';

const ownPackage = /^@kinetis\/nestjs-queue(?:\/(.+))?$/;

function resolve(specifier, context, next) {
  const own = ownPackage.exec(specifier);
  if (own !== null)
    return { url: new URL(`../../lib/${own[1] ?? 'index'}.ts`, import.meta.url).href, shortCircuit: true };
  if (
    specifier.startsWith('.') &&
    specifier.endsWith('.js') &&
    context.parentURL?.includes('/node_modules/') === false
  ) {
    const source = new URL(specifier.replace(/\.js$/, '.ts'), context.parentURL);
    if (existsSync(source)) return { url: source.href, shortCircuit: true };
  }
  return next(specifier, context);
}

function load(url, context, next) {
  if (!url.startsWith('file:') || !url.endsWith('.ts')) return next(url, context);
  const file = fileURLToPath(url);
  const source = toJavaScript(readFileSync(file, 'utf8'), file);
  return { format: 'module', source, shortCircuit: true };
}

registerHooks({ resolve, load });
