// One measurement after the other: told on standard error, and named where it fails.
const MINUTE = 60_000;

/** Tells lines with the minutes since the start. */
export function progress(quiet, startedAt = Date.now()) {
  return (line) => {
    if (quiet) return;
    process.stderr.write(`${line} (${((Date.now() - startedAt) / MINUTE).toFixed(1)} min gone)\n`);
  };
}

/** `only`: what is wanted, or the part of its name before a dot. */
const wants = (only, name) => only.some((part) => `${name}.`.startsWith(`${part}.`));

/** `measure(name, take)` of one library in one round, for what is wanted. */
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
