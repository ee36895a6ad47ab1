import { createHash } from 'node:crypto';

const QUEUES = 4;

export function queueOf(tenant: string): string {
  return `exports-${createHash('sha256').update(tenant).digest().readUInt32BE() % QUEUES}`;
}
