// A worker process that converts the rows of an inbox, and leaves their jobs in the queue.
import { connectQueue, defineJob } from '../../../dist/lib/index.js';
import { sql } from '../../../dist/lib/sql.js';

const { options, killAfter } = JSON.parse(process.argv[2]);
let seen = 0;

/** It runs inside the transaction. The kill then comes before, during or after the commit. */
function group({ data }) {
  if ((seen += 1) === killAfter?.rows) setTimeout(() => process.kill(process.pid, 'SIGKILL'), killAfter.ms);
  return data.account;
}

const app = await connectQueue(sql(options), { logger: false });
app.handle(defineJob('Entry', { group }), () => undefined);
await app.workers.start({ queues: ['other'] });
process.on('disconnect', () => process.exit());
process.send('started');
