// The set-up that the getting-started guide recommends. Both retention limits follow the sizes, so a full store is at its limits.
import { open as openApplication, TUTORIAL } from '../../compare/drivers/ours.mjs';
import { FAILURE } from '../workload.mjs';

const EXPECTED_LOGS = [FAILURE, 'appendonly', 'failedJobs.maxCount', 'worker.no-shutdown-hooks'];

function report(entry) {
  const text = JSON.stringify(entry);
  if (!EXPECTED_LOGS.some((part) => text.includes(part))) console.error(entry);
}

export async function open(where, { kept, failed, isFilling }) {
  const application = await openApplication(where, {
    logger: { log() {}, warn: report, error: report, fatal: report },
    features: {
      ...TUTORIAL,
      history: { ...TUTORIAL.history, maxCount: kept },
      failedJobs: { maxCount: isFilling ? Infinity : failed },
    },
  });
  return {
    ...application,
    async counts() {
      const { ready, reserved, ...counts } = await application.queue.counts();
      return {
        kept: await application.countKept(),
        failed: counts.failed,
        delayed: counts.delayed,
        unfinished: ready + reserved,
      };
    },
  };
}
