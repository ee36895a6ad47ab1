// Imports some modules, and prints their `cost` or the number of `modules`. Counting needs the debugger, which is slow.
import 'reflect-metadata';
import { Session } from 'node:inspector';

const [what, ...specifiers] = process.argv.slice(2);

async function load(names) {
  for (const name of names) await import(name);
}

function memory() {
  globalThis.gc();
  return process.memoryUsage();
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
  const before = memory();
  const start = performance.now();
  await load(specifiers);
  const milliseconds = performance.now() - start;
  const after = memory();
  const [residentMb, heapMb] = ['rss', 'heapUsed'].map((key) => (after[key] - before[key]) / 2 ** 20);
  console.log(JSON.stringify({ milliseconds, residentMb, heapMb }));
}
