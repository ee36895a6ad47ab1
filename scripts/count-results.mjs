/**
 * Counts a JSON report of vitest, whose exit code was `code`. A file that could not be loaded is a failure, and so is an
 * error outside any test.
 */
export function countResults(results, code) {
  const unloadable = results.testResults.filter(
    ({ status, assertionResults }) =>
      status === 'failed' && !assertionResults.some((result) => result.status === 'failed'),
  ).length;
  const failed = results.numFailedTests + unloadable;
  return { passed: results.numPassedTests, failed: code !== 0 && failed === 0 ? 1 : failed };
}

/** Adds up counts. Returns null for an empty list, which means that nothing ran. */
export function sum(counts) {
  if (counts.length === 0) return null;
  const total = (key) => counts.reduce((subtotal, count) => subtotal + count[key], 0);
  return { passed: total('passed'), failed: total('failed') };
}

/** Returns the last line of a run, and its exit code. The code is 0 only if tests ran and none failed. */
export function lastLine({ passed, failed }) {
  return { line: `${passed} passed, ${failed} failed`, exitCode: failed > 0 || passed === 0 ? 1 : 0 };
}

/** Runs a test command, which returns its counts, and ends the output with them. An error counts as one failure. */
export async function report(command) {
  const count = await command().catch((error) => {
    console.error(error.message);
    return { passed: 0, failed: 1 };
  });
  // The command only printed its help.
  if (count === null) return;
  const { line, exitCode } = lastLine(count);
  console.log(line);
  process.exitCode = exitCode;
}
