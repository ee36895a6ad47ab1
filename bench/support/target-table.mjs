import { loadavg } from 'node:os';
import { table } from '../compare/docs/page.mjs';
import { comparisons } from '../compare/libraries.mjs';
import { LibraryProcess } from '../compare/process.mjs';
import { environmentOf } from '../compare/run-backend.mjs';
import { withTestbed } from '../compare/testbed.mjs';

export const numberOf = (value) => value.toLocaleString('en', { maximumSignificantDigits: 3 });

/**
 * Prints a Markdown table with a column for each backend. `measure(testbed)` yields the rows as `[label, value, target]`.
 * The target is optional. A fourth element replaces the value in the cell.
 */
export async function printTargetTable(backends, measure) {
  LibraryProcess.stopAllOnSignal();
  const rows = new Map();
  const servers = [];
  for (const backend of backends) {
    await withTestbed(backend, {}, async (testbed) => {
      servers.push(testbed.settings);
      for await (const [label, value, target, text = numberOf(value)] of measure(testbed)) {
        const cell = target === undefined || target.isMet(value) ? text : `${text} (missed)`;
        console.error(`${backend}, load ${loadavg()[0].toFixed(1)}: ${label}: ${cell}`);
        rows.getOrInsert(label, [label, target?.goal ?? '']).push(cell);
      }
    });
  }
  const head = ['Measurement', 'Target', ...backends.map((backend) => comparisons[backend].title)];
  const { machine, node } = environmentOf([]);
  console.log(`\n${table([head, ...rows.values()], 2)}\n`);
  console.log(
    `One run on ${Temporal.Now.plainDateISO('UTC')}, with Node ${node} on ${machine}: ${servers.join(' and ')}.`,
  );
}

/** Calls `use` with `count` processes that run the commands of the module `driver`, and then ends them. */
export async function withProcesses(count, driver, use) {
  const starts = Array.from({ length: count }, () => LibraryProcess.start({ name: 'the benchmark', driver }));
  try {
    return await use(await Promise.all(starts));
  } finally {
    await Promise.allSettled(starts.map(async (start) => (await start).kill()));
  }
}
