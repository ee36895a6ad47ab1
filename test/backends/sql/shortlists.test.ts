// @module-tag no-server
import { expect, it } from 'vitest';
import { MysqlDialect } from '../../../lib/backends/sql/dialects/mysql.dialect.js';

it('begins to use shortlists on MySQL when probes stay slow, and not when a few are', () => {
  const { shortlists } = new MysqlDialect({ prefix: 'kinetis_queue_', schema: null }, null);
  const fetch = { queues: ['mail'], limit: 10, isRepeated: true };
  function areUsedAfter(estimates: number[]): boolean {
    for (const rows of estimates)
      shortlists.probed([{ queue: 'mail', read_before: 0, read_after: rows }], fetch);
    return shortlists.applyTo(fetch);
  }
  shortlists.noteLeased([{ seq: 1 }]);
  expect(areUsedAfter([9_000, 3_000, 9_000, 4_000, 200, 12_000, 15_000, 14_000, 200])).toBe(false);
  expect(areUsedAfter(Array.from({ length: 15 }, () => 7_000))).toBe(true);
});
