import type { TestContext } from 'vitest';

const STREAMS = [process.stdout, process.stderr];
const kept: (string | Uint8Array)[] = [];

function keep(chunk: string | Uint8Array, ...rest: unknown[]): boolean {
  kept.push(chunk);
  const done = rest.at(-1);
  if (typeof done === 'function') process.nextTick(done);
  return true;
}

/** Nest's logger writes past `console`, so vitest cannot hide it. This shows such output only if its test fails. */
export function showOutputOnFailure({ task, onTestFinished, onTestFailed }: TestContext): void {
  // The output of concurrent tests cannot be told apart.
  if (task.concurrent) return;
  kept.length = 0;
  for (const stream of STREAMS) stream.write = keep;
  onTestFinished(() => STREAMS.forEach((stream) => Reflect.deleteProperty(stream, 'write')));
  onTestFailed(() => kept.forEach((chunk) => process.stderr.write(chunk)));
}
