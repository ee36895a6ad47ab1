// Compares this package with other libraries on the same server: npm run bench -- <backend | all>
import { saveComparison, writeDocs } from './compare/docs/save.mjs';
import { readFlags } from './compare/flags.mjs';
import { LibraryProcess } from './compare/process.mjs';
import { reportOf, targetsReportOf } from './compare/report.mjs';
import { runBackend } from './compare/run-backend.mjs';
import { comparisonTargets } from './compare/targets.mjs';

const flags = readFlags();
const startedAt = new Date().toISOString();
const results = [];

LibraryProcess.stopAllOnSignal();
for (const backend of flags.backends) {
  try {
    const result = { startedAt, ...(await runBackend(backend, flags)) };
    results.push(result);
    if (result.failures.length > 0) process.exitCode = 1;
    console.log(reportOf(result));
    if (flags.writeDocs) await saveComparison(result, flags);
  } catch (error) {
    if (LibraryProcess.isStopped) process.exit(130);
    console.error(`The comparison on ${backend} failed: ${error.stack}`);
    process.exitCode = 1;
  }
}
if (results.length > 0) console.log(targetsReportOf(results, comparisonTargets));
if (flags.writeDocs) await writeDocs();
