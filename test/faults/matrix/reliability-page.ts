import { cpus } from 'node:os';
import { explainedOf, type Field, isClean, sumOf } from './field.js';
import { flagsOf, type MatrixOptions } from './matrix-options.js';

/** The report of one run of the matrix, as docs/reference/reliability.md shows it. */
export function reliabilityPage(fields: readonly Field[], options: MatrixOptions): string {
  const held = fields.filter(({ reason }) => reason === null);
  const results = held.flatMap((field) => field.results);
  const clean = results.filter(isClean).length;
  const errors = held.reduce((sum, field) => sum + field.errors.length, 0);
  return `# Fault testing

This page is the report of \`npm run test:faults -- --seed=${options.seed} --trials=${options.runs}${flagsOf(options.forced)} --write-docs\`, on
Node ${process.versions.node} and ${cpus().length} cores (${cpus()[0]?.model.trim()}).

<!-- prettier-ignore-start -->

Each run pushes 200 jobs and runs them in three worker processes while one fault is injected. The servers are real, except
that SQS is an emulator. Every process records its pushes, deliveries and settlements. A checker then compares these
histories with the delivery guarantees: no job is lost or invented, and every second delivery has a known cause. A run
whose fault hit nothing is repeated with another seed, at most twice, and then counts as failed. Unless the command says
otherwise, half of the runs use prefetch, half use three queues, and half have the features on.

With the features on, the same workers also run tracked, debounced and scheduled jobs, batches and flows, with cancellations
and retries. Their queue has limits unless the workers prefetch, and a backend that is not SQL has an outbox in SQLite.
RabbitMQ and SQS keep their state in Redis, and memory keeps it in SQLite. Server and network faults do not reach those two
stores. The job counts below include only the plain jobs. Such a run passes only if:

- Every tracked job ends in a status that agrees with its runs, and does not start after its success was acked.
- Every batch and flow ends, counts each member once, and has each callback succeed once.
- The last arguments of a debounce key run last, and a due time of a schedule succeeds at most once.
- Jobs overlap only as their debounce key, schedule or limit allows, unless a fault cost one of them its lease.
- No timer and no job of the outbox is left.

- Runs: ${results.length + errors}. Passed: ${clean}. Failed: ${results.length - clean}. Could not start: ${errors}.
- Jobs accepted: ${sumOf(results, 'accepted')}. Lost: ${sumOf(results, 'lost')}. Run without being pushed: ${sumOf(results, 'unexpected')}.
- Second deliveries with a known cause: ${explainedOf(results)}. Jobs that were interrupted and still finished: ${sumOf(results, 'recovered')}.

${boundText(results.length + errors, clean)}

## Results by fault and backend

Each cell shows passed runs out of all runs, then the jobs that were accepted, lost, duplicated (second deliveries with a
known cause) and recovered.

${tableOf(fields)}

${reasonsOf(fields)}
${failuresOf(fields)}
<!-- prettier-ignore-end -->
`;
}

/** The rule of three: after n passed runs, the failure rate is below 3/n with 95 % confidence. */
function boundText(count: number, clean: number): string {
  if (count === 0 || clean < count) return 'These runs give no bound on the failure rate.';
  const bound = Math.min(100, (3 / count) * 100);
  return (
    `With 95 % confidence, fewer than ${bound.toFixed(bound < 0.1 ? 2 : 1)} % of such runs fail (3/n). The bound is much ` +
    'weaker for one fault on one backend, and it says nothing about other faults or server settings.'
  );
}

function tableOf(fields: readonly Field[]): string {
  const targets = [...new Set(fields.map(({ target }) => target.name))];
  const rows = [...new Set(fields.map(({ scenario }) => scenario))].map((scenario) => {
    const own = targets.map((name) =>
      fields.find((field) => field.scenario === scenario && field.target.name === name),
    );
    return `| ${[scenario.title, ...own.map((field) => (field === undefined ? '' : shortText(field)))].join(' | ')} |`;
  });
  return [`| | ${targets.join(' | ')} |`, `| --- | ${targets.map(() => '---').join(' | ')} |`, ...rows].join(
    '\n',
  );
}

function shortText({ reason, results, errors }: Field): string {
  if (reason !== null) return '–';
  const held = results.length + errors.length;
  const counts = (['accepted', 'lost', 'duplicated', 'recovered'] as const).map((name) =>
    sumOf(results, name),
  );
  const [accepted, lost, duplicated, recovered] = counts;
  return `${results.filter(isClean).length}/${held}: ${accepted}, ${lost}, ${duplicated} (${explainedOf(results)}), ${recovered}`;
}

function reasonsOf(fields: readonly Field[]): string {
  const empty = fields.filter(({ reason }) => reason !== null);
  if (empty.length === 0) return '';
  const lines = [...new Set(empty.map(({ target, reason }) => `- ${target.name}: ${reason}.`))].toSorted();
  return ['A dash marks a fault that does not apply to the backend:', '', ...lines].join('\n');
}

function failuresOf(fields: readonly Field[]): string {
  const lines = fields.flatMap(({ scenario, target, results, errors }) => [
    ...results.flatMap(({ seed, verdict }) =>
      verdict.violations.map(
        ({ promise, rule, text }) =>
          `- ${scenario.title}, ${target.name}, seed ${seed}: ${promise} ${rule}: ${text}.`,
      ),
    ),
    ...errors.map((error) => `- ${scenario.title}, ${target.name}: the run could not start: ${error}`),
  ]);
  return lines.length === 0 ? '' : ['', '## Failures', '', ...lines, ''].join('\n');
}
