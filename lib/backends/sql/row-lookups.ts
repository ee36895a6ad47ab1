import type { BatcherOptions } from '../../internal/batcher.js';
import type { SqlRow } from './executor/sql-executor.js';

/** Each row may have a large body. */
export const MAX_LOOKUPS = 100;

/** Lets lookups by one column share a statement. Each gets the first row that has its value, or null. */
export function lookupsBy(
  column: 'id' | 'unique_key',
  read: (values: string[]) => Promise<readonly SqlRow[]>,
): BatcherOptions<string, SqlRow | null> {
  return {
    maxCount: MAX_LOOKUPS,
    async send(values) {
      const rows = await read([...new Set(values)]);
      return values.map((value) => rows.find((row) => String(row[column]) === value) ?? null);
    },
  };
}
