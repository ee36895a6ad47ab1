#!/usr/bin/env node
import { onStopSignals } from '../internal/signals.js';
import { runCommand } from './run-command.js';

const stop = new AbortController();

// The first signal lets the current batch finish. A second one exits at once.
onStopSignals(() => (stop.signal.aborted ? process.exit(1) : stop.abort()));

// The reader closed the pipe, as `| head` does.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code === 'EPIPE') process.exit(0);
  throw error;
});

void runCommand({
  argv: process.argv.slice(2),
  env: process.env,
  folder: process.cwd(),
  changeFolder: (folder) => process.chdir(folder),
  out: process.stdout,
  err: process.stderr,
  stop: stop.signal,
}).then((code) => {
  // Exit once the output is flushed, even if the --config file left a timer or a socket open.
  process.stdout.write('', () => process.exit(code));
});
