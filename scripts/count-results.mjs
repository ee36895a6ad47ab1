/**
 * Counts a JSON report of vitest, whose exit code was `code`. A file that could not be loaded is a failure, and so is an
 * error outside of every test.
 */
export function countResults(results, code) {
  const unloadable = results.testResults.filter(
    ({ status, assertionResults }) =>
      status === 'failed' && !assertionResults.some((result) => result.status === 'failed'),
  ).length;
  const failed = results.numFailedTests + unloadable;
  return { passed: results.numPassedTests, failed: code !== 0 && failed === 0 ? 1 : failed };
}

/** The line that a run ends with, and its exit code: 0 only when tests ran and none failed. */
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
