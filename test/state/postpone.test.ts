import { expect, it } from 'vitest';
import { describeOnEachSite } from '../support/feature-sites.js';

const HOUR_MS = 3_600_000;

describeOnEachSite(
  'a built-in state store',
  (servers) => {
    it('postpones the leased records that have not changed, and leaves all else as it is', async () => {
      const [store, kind] = [servers.state.stateStore(), 'timers'];
      const put = { value: 'a', due: { at: 1 }, listed: { group: 'group', position: 1 } };
      const write = (name: string, ifVersion: string | null, version: string | null) => ({
        kind,
        name,
        ifVersion,
        put: version && { ...put, version },
      });
      await store.write(['a', 'b "\\', 'changed', 'deleted', 'other'].map((name) => write(name, null, '1')));
      const { records } = await store.claimDue(kind, { limit: 9, leaseMs: 0 });
      await store.write([write('changed', '1', '2'), write('deleted', '1', null)]);
      const before = await store.list(kind, 'group', { limit: 9 });

      await store.postpone(
        kind,
        records.filter(({ name }) => name !== 'other'),
        HOUR_MS,
      );
      expect((await store.list(kind, 'group', { limit: 9 })).records).toEqual(before.records);
      const due = await store.claimDue(kind, { limit: 9, leaseMs: 2 * HOUR_MS });
      expect(due.records.map(({ name }) => name).toSorted()).toEqual(['changed', 'other']);
      expect(due.nextDueAt).toBeGreaterThanOrEqual(before.now + HOUR_MS);
      expect(due.nextDueAt).toBeLessThanOrEqual(due.now + HOUR_MS);
    });
  },
  (backend) => backend !== 'rabbitmq' && backend !== 'sqs',
);
