import type { Reservation } from '../../contract/index.js';
import type { RedisConnection } from './connection.js';
import { queueKey } from './keyspace.js';
import { readMember } from './member.js';
import { RedisReceipt } from './receipt.js';

/** Returns the reserved jobs that have no group. */
export async function listReservations(
  connection: RedisConnection,
  prefix: string,
  queue: string,
): Promise<Reservation[]> {
  const running = queueKey(prefix, queue, 'running');
  const reservations: Reservation[] = [];
  for (const token of (await connection.send('hkeys', [running])) as Buffer[]) {
    const receipt = new RedisReceipt(queue, String(token));
    const member = (await connection.send('hget', [running, receipt.token])) as Buffer | null;
    if (member !== null) reservations.push({ id: readMember(member).id, receipt });
  }
  return reservations;
}
