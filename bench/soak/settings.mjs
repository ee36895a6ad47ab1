import { parseArgs } from 'node:util';

export const BACKENDS = ['redis', 'postgres', 'mariadb'];

export const HELP = `Usage: npm run soak -- [options]

An application pushes jobs at a steady rate, and a worker process runs them: jobs with delays, retries, deferrals,
chains, unique keys, bulk pushes, and permanent failures that are retried. The features are on too: tracking with
cancellations, debounce, replacements, batches, flows, steps, a schedule and limits. Each job has a number, which is
struck off when the job has run. Meanwhile both processes are sampled: heap after a garbage collection, resident memory,
sockets and event loop lag. So is the server: rows or keys, and the entries of the state store. Samples from the warm-up
do not count. At the end, the soak waits up to 100 seconds for the records of the jobs to be deleted. Progress goes to
standard error, and the result to standard output, as Markdown.

  --minutes=N       how long jobs are pushed (30)
  --backend=NAME    ${BACKENDS.join(', ')}; may be repeated (redis, postgres)
  --rate=N          jobs pushed a second (700, which is 1,260,000 in 30 minutes)
  --concurrency=N   jobs that the worker runs at a time (20)
  --json            the result as JSON

Exit codes: 0 everything holds, 1 something does not, 2 the run was too short to tell, 64 usage.`;

/** Parses the command line. Returns null for --help, and throws on invalid input. */
export function settingsOf(argv) {
  const { values: flags } = parseArgs({
    args: argv,
    options: {
      minutes: { type: 'string', default: '30' },
      backend: { type: 'string', multiple: true, default: ['redis', 'postgres'] },
      rate: { type: 'string', default: '700' },
      concurrency: { type: 'string', default: '20' },
      json: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  });
  if (flags.help) return null;
  for (const name of flags.backend) {
    if (BACKENDS.includes(name)) continue;
    throw new Error(`--backend: expected one of ${BACKENDS.join(', ')}, but got "${name}".`);
  }
  return {
    backends: [...new Set(flags.backend)],
    minutes: positive('minutes', flags.minutes, /^\d{1,4}(\.\d+)?$/, 'a number of minutes above 0'),
    rate: positive('rate', flags.rate, /^\d{1,6}$/, 'a whole number of 1 or more'),
    concurrency: positive('concurrency', flags.concurrency, /^\d{1,4}$/, 'a whole number of 1 or more'),
    json: flags.json,
  };
}

function positive(name, text, pattern, expected) {
  if (pattern.test(text) && Number(text) > 0) return Number(text);
  throw new Error(`--${name}: expected ${expected}, but got "${text}".`);
}
