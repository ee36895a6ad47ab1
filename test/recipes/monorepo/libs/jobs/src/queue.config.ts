import { sql } from '@kinetis/nestjs-queue/sql';

export default function queueConnections() {
  return { default: sql({ url: process.env.DATABASE_URL, monitoring: true, track: { args: true } }) };
}
