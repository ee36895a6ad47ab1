// @module-tag release
import { expect, it } from 'vitest';
import type { ReservedItem } from '../../../lib/contract/index.js';
import { requeueOf } from '../../../lib/queue/index.js';
import { forEachCrashPoint } from '../../support/crash-points.js';
import { describeOnEachSite } from '../../support/feature-sites.js';
import { ShortLease, Site } from './support.js';

describeOnEachSite(
  'durable steps',
  (servers, backend) => {
    it(
      'repeats only the step or undo in flight after a crash at any call',
      { timeout: 240_000 },
      async () => {
        const site = new Site(servers);
        const runs = new Map<string, string[]>();
        const cases: { id: string; queue: string; finished: string[] }[] = [];
        site.code = async (steps, _, { id }) => {
          const note = (name: string, key: string) => runs.get(id)?.push(`${name}:${key}`);
          for (const name of 'AB') {
            await steps.run(name, (step) => note(`run ${name}`, step.idempotencyKey), {
              undo: (__, step) => note(`undo ${name}`, step.idempotencyKey),
            });
            if (name === 'A') await steps.waitFor('go');
          }
          await steps.run('C', () => Promise.reject(new Error('No.')));
        };
        await forEachCrashPoint(async ({ intercept, run }) => {
          const queue = `${site.name}-${cases.length}`;
          const job = await site.push({ queue }, new ShortLease(''));
          const held: ReservedItem[] = [];
          const hold = (items: unknown) => (held.push(...(items as ReservedItem[])), items);
          const doomed = site.process({
            intercept: (name, call, args) =>
              intercept(name, /reserve|waitForWork/.test(name) ? () => call().then(hold) : call, args),
          });
          const deliver = () => doomed.worker({ queues: [queue] }).processNext(20);
          runs.set(job.id, []);
          await run(() =>
            deliver()
              .then(() => doomed.queue.job(job.id).signal('go'))
              .then(deliver)
              .then(deliver),
          );
          // The broker would do this when the connection of the process closes.
          if (backend === 'rabbitmq' && held.length > 0)
            await servers.jobs.settle([requeueOf(held.at(-1)?.receipt)]);
          const steps = (await job.steps())?.steps.filter(({ state }) => state === 'succeeded') ?? [];
          cases.push({ id: job.id, queue, finished: steps.map(({ type, name }) => `${type} ${name}`) });
        });
        // All jobs wait out their leases together.
        for (const { id, queue, finished } of cases) {
          const fixture = site.process();
          const job = fixture.queue.job(id);
          site.start(fixture, { queues: [queue] });
          await job.signal('go');
          await expect(job.result({ timeoutSeconds: 45 })).rejects.toMatchObject({ code: 'JOB_FAILED' });
          void fixture.stop();
          const all = runs.get(id) ?? [];
          expect([...new Set(all)].map((each) => each.split(':')[0])).toEqual([
            'run A',
            'run B',
            'undo B',
            'undo A',
          ]);
          expect(all.length).toBeLessThanOrEqual(5);
          for (const name of finished)
            expect(all.filter((each) => each.startsWith(name)).length).toBeLessThan(2);
        }
      },
    );
  },
  (backend) => backend !== 'memory',
);
