// Compares this package with other libraries on the same server, in one run: npm run bench -- <backend>
import { existsSync } from 'node:fs';
import { cpus } from 'node:os';
import { comparisons, node24 } from './compare/libraries.mjs';
import { keepRecord, writePage } from './compare/docs/write-docs.mjs';
import { readFlags, refuse } from './compare/flags.mjs';
import { checkTargets, targets } from './compare/targets.mjs';
import { progress } from './compare/measure.mjs';
import { recordOf } from './compare/record.mjs';
import { aboveBareText, columns, roundsText, rowsOf, scaleTablesOf } from './compare/report.mjs';
import { runComparison } from './compare/run-comparison.mjs';
import { planOf } from './compare/scales/plan.mjs';
import { versionsOf } from './compare/versions.mjs';

const { backend, wanted, only, rounds, effort, json, writeDocs, remakeDocs } = readFlags();
if (remakeDocs) {
  await writePage();
  process.exit(0);
}

const comparison = comparisons[backend];
const node = comparison.needsNode24 === true ? node24 : process.execPath;
for (const path of [new URL('peers/node_modules', import.meta.url), ...(node === node24 ? [node24] : [])]) {
  if (!existsSync(path)) refuse('The peers are not installed.');
}
const libraries = comparison.libraries
  .filter(({ kind, name }) => kind !== 'peer' || wanted === undefined || wanted.includes(name))
  .map((library) => ({ ...library, node }));
const versions = versionsOf(libraries);
const plan = planOf(backend, comparison);
const tell = progress(json);

const ran = await runComparison(backend, {
  comparison,
  libraries,
  plan,
  effort,
  rounds,
  only,
  tell,
}).catch((error) => {
  console.error(`The run failed: ${error.message}`);
  process.exit(1);
});
if (ran.signal !== undefined) {
  console.error(`stopped by ${ran.signal}`);
  process.exit(ran.signal === 'SIGINT' ? 130 : 143);
}

const machine = `${cpus().length} × ${cpus()[0].model}, Node ${node === node24 ? '24' : process.versions.node}`;
const date = new Date().toISOString().slice(0, 10);
const record = recordOf({ ran, backend, machine, libraries, plan, effort, versions, date });
const checked = checkTargets(targets[backend], record);
if (json) {
  console.log(JSON.stringify({ ...record, targets: checked }));
} else {
  console.log(`${backend}: ${machine}; ${record.server}`);
  console.log(
    `${roundsText(rounds)}, payloads of ${effort.bytes} B; medians, ratios with their smallest and largest`,
  );
  const rows = rowsOf(record);
  if (rows.length > 1) console.log(columns(rows, 2));
  const above = aboveBareText(record);
  if (above !== null) console.log(above);
  for (const { title, rows: table } of scaleTablesOf(record.scales)) {
    console.log(`\n${title}\n${columns(table)}`);
  }
  console.log('\nTargets');
  console.log(
    columns(
      checked.map(({ what, verdict }) => [what, verdict]),
      2,
    ),
  );
}
if (writeDocs) {
  await keepRecord(record);
  await writePage();
}
