// The set-up that the getting-started guide recommends. Both retention limits follow the sizes, so a full store is at its limits.
import { QueueAdmin } from '../../../dist/lib/index.js';
import { open as openApplication } from '../../compare/drivers/ours.mjs';
import { DAY_SECONDS, FAILURE } from '../workload.mjs';

const EXPECTED_LOGS = [FAILURE, 'appendonly', 'failedJobs.maxCount', 'worker.no-shutdown-hooks'];

function report(entry) {
  const text = JSON.stringify(entry);
  if (!EXPECTED_LOGS.some((part) => text.includes(part))) console.error(entry);
}

export async function open(where, { kept, failed, isFilling }) {
  const application = await openApplication(where, {
    logger: { log() {}, warn: report, error: report, fatal: report },
    features: {
      monitoring: true,
      track: { args: true },
      history: { maxAgeSeconds: 7 * DAY_SECONDS, maxCount: kept },
      failedJobs: { maxCount: isFilling ? Infinity : failed },
    },
  });
  return {
    ...application,
    async counts() {
      const { ready, reserved, ...counts } = await application.queue.counts();
      const { succeeded } = await new QueueAdmin(application.queue).history.counts('default');
      return {
        kept: succeeded,
        failed: counts.failed,
        delayed: counts.delayed,
        unfinished: ready + reserved,
      };
    },
  };
}
