import { describe, expect, it } from 'vitest';
import { idOf, newJob } from '../../support/backends/jobs.js';
import { openRabbitMq, useVhost } from '../../support/rabbitmq/queue.js';
import { isTested } from '../../support/servers.js';

/** More than a channel buffers before it waits for its socket. */
const MANY = 3_000;

describe.runIf(isTested('rabbitmq'))('many jobs at once', () => {
  const vhost = useVhost();

  it('are stored and reserved in order, each once and within the limit', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-' });
    const jobs = Array.from({ length: MANY }, () => newJob({ queue: 'q', args: { text: 'x'.repeat(500) } }));
    const outcomes = await backend.store(jobs);
    expect(new Set(outcomes.map(({ status }) => status))).toEqual(new Set(['applied']));
    const taken: string[] = [];
    for (const limit of [1, 2, 20, 21, 22, 7, MANY]) {
      const items = await backend.reserve(['q', 'other'], limit);
      expect(items).toHaveLength(Math.min(limit, MANY - taken.length));
      taken.push(...items.map(idOf));
    }
    expect(taken).toEqual(jobs.map(({ id }) => id));
    expect(await backend.reserve(['q'], 10)).toEqual([]);
  });

  it('are not held up by a publish whose queue is being declared', async () => {
    const backend = await openRabbitMq(vhost.url, { queuePrefix: 'test-mixed-' });
    const jobs = Array.from({ length: 400 }, (_, index) =>
      newJob({ queue: `q${index % 20}`, delaySeconds: index % 4 === 0 ? 60 : 0 }),
    );
    const outcomes = await backend.store(jobs);
    expect(new Set(outcomes.map(({ status }) => status))).toEqual(new Set(['applied']));
    const counts = await Promise.all(Array.from({ length: 20 }, (_, index) => backend.count(`q${index}`)));
    expect(counts.reduce((sum, { ready }) => sum + ready, 0)).toBe(300);
    expect(counts.reduce((sum, { delayed }) => sum + (delayed ?? 0), 0)).toBe(100);
  });
});
