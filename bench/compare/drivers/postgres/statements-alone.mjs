import { columnsOf } from '../../../../dist/lib/backends/sql/job-row.js';
import { POSTGRESQL_STATEMENTS } from '../../../../dist/lib/backends/sql/postgresql-statements.generated.js';
import { newHeader } from '../../../../dist/lib/contract/index.js';
import { newId } from '../../../../dist/lib/queue/prepare-push.js';
import { peer } from '../../peers.mjs';

const { Pool } = peer('pg');

export const how = 'our statements through pg, and nothing else of the package';

const header = newHeader({ leaseSeconds: null, priority: 0, uniqueKey: null });
const COLUMNS = columnsOf({ id: '', queue: 'default', delaySeconds: 0, header, body: '' });

/**
 * `narrow` stores no body and drops the id index, which is a lower bound for any schema with a narrow lease row. `limit`
 * is the number of jobs for each of the two concurrent reserves, and defaults to half of the slots.
 */
export async function open({ url }, { narrow = false, limit }) {
  const pool = new Pool({ connectionString: url }).on('error', () => {});
  if (narrow) await pool.query('drop index if exists kinetis_queue_jobs_id');
  function run(name, values) {
    const { sql, names } = POSTGRESQL_STATEMENTS[name];
    return pool.query({ name, text: sql, values: names.map((key) => values[key]) });
  }
  async function loop(request, onJob) {
    let seq = [];
    do {
      const { rows } = await run('next', { ...request, seq, tokens: seq.map(() => request.token) });
      const jobs = rows.filter(({ removed }) => removed === null);
      for (const { body } of jobs) onJob(JSON.parse(body));
      seq = jobs.map((job) => job.seq);
    } while (seq.length > 0);
  }
  return {
    pushMany(payloads) {
      const body = payloads.map((payload) => `\x1e${JSON.stringify(narrow ? 0 : payload)}`).join('');
      return run('insertUniform', { ...COLUMNS, id: payloads.map(newId), body, notify: [], channel: '' });
    },
    async work(concurrency, onJob) {
      const request = { queue: 'default', limit: limit ?? concurrency / 2, leaseSeconds: 90 };
      for (const token of [newId(), newId()]) void loop({ ...request, token }, onJob);
    },
    close: () => pool.end(),
  };
}
