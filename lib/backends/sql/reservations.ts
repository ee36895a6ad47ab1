import type { Reservation } from '../../contract/index.js';
import { all, first, seqList } from './dialects/statement.js';
import { seqsOf, SqlReceipt, standingOf } from './job-row.js';
import type { SqlClient } from './sql-client.js';

const BATCH_SIZE = 1_000;

/** Walks the table from the queue's first job to its last, and returns the reserved jobs that have no group. */
export async function listReservations(client: SqlClient, queue: string): Promise<Reservation[]> {
  const range = await client.session((session, { sql }) => first(session, sql.seqRange, { queue }));
  const last = Number(range?.['last_seq'] ?? 0);
  const reservations: Reservation[] = [];
  for (let after = Number(range?.['first_seq'] ?? 1) - 1; after < last;) {
    const batch = { after, limit: BATCH_SIZE };
    const rows = await client.session((session, { sql }) => all(session, sql.scan, batch));
    for (const row of rows) {
      const { isWaiting, isGrouped } = standingOf(row);
      if (String(row['queue']) !== queue || isWaiting || isGrouped) continue;
      const receipt = new SqlReceipt(Number(row['seq']), String(row['token']), queue);
      const job = await client.session((session, { sql }) =>
        first(session, sql.bodies, seqList([receipt.seq])),
      );
      if (job) reservations.push({ id: String(job['id']), receipt });
    }
    after = seqsOf(rows).at(-1) ?? last;
  }
  return reservations;
}
