// A worker process that reports the size of each job's data. The test gives it a small heap.
import * as v from 'valibot';
import { connectQueue, defineJob } from '../../../dist/lib/index.js';
import { sql } from '../../../dist/lib/sql.js';

const { options, worker, holdsMb = 0 } = JSON.parse(process.argv[2]);
const held = Array.from({ length: holdsMb }, () => Array.from({ length: 2 ** 17 }, () => 0));
const log = ({ event }) => process.send({ event });

const app = await connectQueue(sql(options), { logger: { log, warn: log, error: log } });
app.handle(defineJob('Sync', { schema: v.any() }), async ({ data }) => {
  await new Promise((resolve) => setTimeout(resolve, 100));
  process.send({ ran: data.length });
});
await app.workers.start(worker);
process.on('disconnect', () => process.exit());
process.on('message', (request) => {
  if (request === 'free') held.length = 0;
  else void sendFailed();
});

async function sendFailed() {
  const { jobs } = await app.admin.failed.list();
  process.send({ failed: jobs.map(({ job }) => job?.class) });
}
