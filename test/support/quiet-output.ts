import { beforeEach } from 'vitest';

/** Nest's logger writes past `console`, so vitest cannot hide it. This shows such output only if its test fails. */
export function showOutputOnFailure(): void {
  let kept: (string | Uint8Array)[] = [];
  for (const stream of [process.stdout, process.stderr]) {
    stream.write = (chunk, ...rest) => {
      kept.push(chunk);
      const done = rest.at(-1);
      if (typeof done === 'function') process.nextTick(done);
      return true;
    };
  }
  beforeEach(({ onTestFailed }) => {
    kept = [];
    onTestFailed(() => {
      for (const chunk of kept.splice(0))
        Object.getPrototypeOf(process.stderr).write.call(process.stderr, chunk);
    });
  });
}
