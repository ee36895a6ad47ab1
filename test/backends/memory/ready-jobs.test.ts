// @module-tag no-server
// @module-tag property
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type MemoryEntry, ReadyJobs } from '../../../lib/backends/memory/memory-entry.js';
import { rankOf } from '../../../lib/backends/redis/member.js';
import { newJob } from '../../support/backends/jobs.js';

const step = fc.oneof(fc.integer({ min: -1, max: 1 }), fc.constantFrom('pop', 'release', 'remove'));

test('ready jobs come by rank and place, whatever was pushed, released and removed before', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 100, size: 'max' }), (steps) => {
      const ready = new ReadyJobs();
      const sorted: MemoryEntry[] = [];
      const taken: MemoryEntry[] = [];
      const push = (entry: MemoryEntry): void => {
        ready.push(entry);
        sorted.push(entry);
        sorted.sort((a, b) => rankOf(b) - rankOf(a) || a.seq - b.seq);
      };
      for (const [seq, what] of steps.entries()) {
        if (what === 'pop') {
          expect(ready.pop()).toBe(sorted[0]);
          taken.push(...sorted.splice(0, 1));
        } else if (what === 'release') {
          for (const entry of taken.splice(0, 1)) push(entry);
        } else if (what === 'remove') {
          for (const entry of sorted.splice(seq % 3, 1)) ready.remove(entry);
        } else {
          push({ ...newJob({ priority: what }), seq, serial: 0, state: 'ready', dueAt: 0 });
        }
        expect(ready.size).toBe(sorted.length);
      }
    }),
    { seed: 1 },
  );
});
