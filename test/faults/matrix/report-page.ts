import { cpus } from 'node:os';
import { type Field, isClean, sumOf } from './field.js';
import { flagsOf, type MatrixOptions } from './matrix-options.js';

/** The report of one run of the matrix, as docs/internals/fault-testing.md shows it. */
export function reportPage(fields: readonly Field[], options: MatrixOptions): string {
  const ran = fields.filter(({ reason }) => reason === null);
  const results = ran.flatMap((field) => field.results);
  const clean = results.filter(isClean).length;
  const runs = runsOf(ran);
  return `# Fault testing

These tests kill workers and servers and cut connections, and then check the [delivery guarantees](../reference/attempts.md#delivery-guarantees).

<!-- prettier-ignore-start -->

**${figure(clean)} of ${figure(runs)} runs passed. Of ${figure(sumOf(results, 'accepted'))} pushed jobs, ${figure(sumOf(results, 'lost'))} were lost.**
${figure(sumOf(results, 'unexpected'))} jobs ran without being pushed.

${boundText(runs, clean)}
${failuresOf(fields)}
## Results by backend

A _run_ pushes 200 plain jobs to three worker processes while one fault is injected. A _repeated_ job started more than once, which includes
ordinary retries. A _recovered_ job finished although one of its deliveries was interrupted.

${tableOf('Backend', ran, ({ target }) => target.name)}

## Results by fault

${tableOf('Fault', ran, ({ scenario }) => scenario.title)}
${reasonsOf(fields)}
## When a run passes

No job may be lost or invented, and every second delivery must have a known cause. In the runs with poison or isolated jobs, no healthy job
may fail, and no child process may outlive its worker by more than two seconds.

With the features on, the workers also run tracked, keyed, debounced and
scheduled jobs, jobs with steps, batches and flows, which the tables do not count. Then these rules apply too:

- Every tracked job ends in a status that agrees with its runs, and does not start after its success was acked.
- Every batch and flow ends, counts each member once, and has each callback succeed once.
- The last arguments of a debounce key run last, and a due time of a schedule succeeds at most once.
- The jobs of a unique key run in the order of their pushes, with or without steps. An accepted job runs unless it is replaced, and the key ends up free.
- Every job with steps ends. A step has one idempotency key, and does not run again once the handler has received its value.
- The finished steps of a failed or cancelled job are undone with their own values, in reverse order, and after those of an unfinished child.
  A job or child that succeeded is not undone, and neither is a step whose worker was lost in flight.
- Jobs overlap only as their key, schedule or limit allows, unless a fault cost one of them its lease.
- No job of the outbox is left, and no timer except those for retention.

A run whose fault hit nothing is repeated with another seed, at most twice, and then counts as failed.

## Faults at every request

These runs hit whichever request is in flight. The simulation's [sweep](../../CONTRIBUTING.md#the-sweep) adds the rare moments: it injects each kind of fault at
each request of each operation and timer, on servers in memory.

The simulation also follows each [tracked job without a record](adr/state-store.md#0094-a-plain-tracked-job-has-no-record), and checks these rules:

- A read finds the job from its push until its retention ends, and shows a state that the job had during the call.
- A job that is cancelled before its claim never starts.
- No write gives the job a record after it has left its queue, unless it has failed. No ack appends an outcome next to a record.
- The history lists each job once, and its counts match its lists.

## Setup

This page is the report of \`npm run test:faults -- --seed=${options.seed} --trials=${options.runs}${flagsOf(options.forced)} --write-docs\`, on
Node ${process.versions.node} and ${cpus().length} cores (${cpus()[0]?.model.trim()}).

Unless the command says otherwise, half of the runs use prefetch, half use three queues, and half have the features on. Workers that
prefetch have no limits, and neither do half of the others on PostgreSQL and a single Redis. The servers are real, except that SQS is an emulator. Server and network faults do not reach the outbox, or the separate state
store of RabbitMQ, SQS and memory.

<!-- prettier-ignore-end -->
`;
}

const figure = (count: number): string => count.toLocaleString('en-US');

/** Includes the runs that could not start. */
function runsOf(fields: readonly Field[]): number {
  return fields.reduce((sum, { results, errors }) => sum + results.length + errors.length, 0);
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

/** One row for each name, with one figure in each cell. */
function tableOf(title: string, fields: readonly Field[], nameOf: (field: Field) => string): string {
  const head = [title, 'Runs', 'Runs passed', 'Jobs pushed', 'Jobs lost', 'Jobs repeated', 'Jobs recovered'];
  const rows = [...new Set(fields.map(nameOf))].map((name) => {
    const own = fields.filter((field) => nameOf(field) === name);
    const results = own.flatMap((field) => field.results);
    const jobs = (['accepted', 'lost', 'duplicated', 'recovered'] as const).map((count) =>
      sumOf(results, count),
    );
    return [name, ...[runsOf(own), results.filter(isClean).length, ...jobs].map(figure)];
  });
  const alignment = head.map((_, column) => (column === 0 ? '---' : '---:'));
  return [head, alignment, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

function reasonsOf(fields: readonly Field[]): string {
  const reasons = new Set(fields.flatMap(({ reason }) => reason ?? []));
  const lines = [...reasons].map((reason) => {
    const own = fields.filter((field) => field.reason === reason);
    const targets = new Set(own.map(({ target }) => target.name));
    const faults = new Set(own.map(({ scenario }) => scenario.title));
    return `| ${[...faults].join('; ')} | ${[...targets].join(', ')} | ${reason} |`;
  });
  const head = ['| Faults | Not run on | Because |', '| --- | --- | --- |'];
  return lines.length === 0 ? '' : ['', '## Faults that were not run', '', ...head, ...lines, ''].join('\n');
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
