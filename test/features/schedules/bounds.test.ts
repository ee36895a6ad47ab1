import { expect, test } from 'vitest';
import { QueueSchedules } from '../../../lib/index.js';
import { job, openSite } from '../../support/site.js';

const inMinutes = (minutes: number) => new Date(Date.now() + minutes * 60_000);

test.each([
  { bounds: () => ({ maxRuns: 3 }), sizes: [2, 3, 3] },
  { bounds: () => ({ startAt: inMinutes(4), endAt: inMinutes(6.5) }), sizes: [0, 2, 3] },
])('a schedule fires only within its bounds: $sizes', async ({ bounds, sizes }) => {
  const site = await openSite();
  const schedules = new QueueSchedules(site.queue);
  await schedules.upsert('report', { everySeconds: 60, missed: 'all', job: job(), ...bounds() });
  for (const size of sizes) {
    await site.skip(155);
    expect(await site.queue.size()).toBe(size);
  }
  expect(await schedules.get('report')).toMatchObject({ nextRunAt: null, error: null });
});
