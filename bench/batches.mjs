// Compares the time in which one worker and four workers finish a batch.
import { comparisons } from './compare/libraries.mjs';
import { LibraryProcess } from './compare/process.mjs';
import { withTestbed } from './compare/testbed.mjs';
import { readCommandLine } from './support/command-line.mjs';

const HANDLER_MS = 5;
/** Four workers at concurrency 10 need more than two cores, so the default of 1 is measured too. */
const CONCURRENCIES = [1, 10];

readCommandLine({}, ['redis']);
const library = {
  ...comparisons.redis.libraries.find(({ name }) => name === 'ours'),
  options: { fanOut: true },
};

/**
 * Starts a producer and idle workers on an empty server, and warms them up. Returns the milliseconds from the producer's
 * first call until the batch's `onSuccess` job starts.
 */
async function measure(testbed, workers, concurrency) {
  const where = await testbed.fresh(library);
  const producer = await LibraryProcess.start(library, where);
  const all = [producer];
  try {
    for (let n = 0; n < workers; n += 1) all.push(await LibraryProcess.start(library, where));
    const settings = { concurrency, handlerMs: HANDLER_MS };
    await Promise.all(all.slice(1).map((worker) => worker.ask('awaitParents', settings)));
    const run = async (count) => {
      const parent = new Promise((onStarted, onFailed) => {
        for (const each of all) Object.assign(each, { onStarted, onFailed });
      });
      const [from, { at }] = await Promise.all([producer.ask('fanOut', { count }), parent]);
      return at - from;
    };
    for (let n = 0; n < 5 * workers; n += 1) await run(Math.min(1_000, 200 * concurrency));
    return await run(1_000 * concurrency);
  } finally {
    await Promise.all(all.map((each) => each.kill()));
  }
}

LibraryProcess.stopAllOnSignal();
await withTestbed('redis', {}, async (testbed) => {
  for (const concurrency of CONCURRENCIES) {
    const ratio = (await measure(testbed, 1, concurrency)) / (await measure(testbed, 4, concurrency));
    console.log(`speed of four workers ÷ one at concurrency ${concurrency}: ${ratio.toFixed(2)}`);
  }
});
