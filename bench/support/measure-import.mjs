// Imports some modules, and prints the `milliseconds` or the number of `modules`. Counting needs the debugger, which is slow.
import 'reflect-metadata';
import { Session } from 'node:inspector';

const [what, ...specifiers] = process.argv.slice(2);

async function load(names) {
  for (const name of names) await import(name);
}

await load(['@nestjs/common', '@nestjs/core', 'ioredis']);
if (what === 'modules') {
  const [session, files] = [new Session(), new Set()];
  session.connect();
  session.post('Debugger.enable');
  session.on('Debugger.scriptParsed', ({ params: { url } }) => url.startsWith('file:') && files.add(url));
  await load(specifiers);
  console.log(JSON.stringify(files.size));
} else {
  globalThis.gc();
  const start = performance.now();
  await load(specifiers);
  console.log(JSON.stringify(performance.now() - start));
}
