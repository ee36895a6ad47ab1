// Runs single measurements. It reports progress on stderr, and names a measurement that fails.
const MINUTE = 60_000;

/** Returns a function that prints a line with the elapsed minutes. */
export function progress(quiet, startedAt = Date.now()) {
  return (line) => {
    if (quiet) return;
    process.stderr.write(`${line} (${((Date.now() - startedAt) / MINUTE).toFixed(1)} min gone)\n`);
  };
}

/** `only` lists measurement names, or their part before a dot. */
const wants = (only, name) => only.some((part) => `${name}.`.startsWith(`${part}.`));

/** Returns `measure(name, take)` for one library in one round. It skips measurements that were not requested. */
export function measureOf({ library, round, rounds, only, tell }) {
  return async (name, take) => {
    if (!wants(only, name)) return undefined;
    tell(`round ${round} of ${rounds}: ${library.name}, ${name}`);
    try {
      return await take();
    } catch (error) {
      throw new Error(`${library.name}, ${name}: ${error.message}`, { cause: error });
    }
  };
}
