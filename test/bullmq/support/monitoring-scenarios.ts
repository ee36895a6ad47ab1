import { waitFor } from '../../support/eventually.js';
import type { Scenario } from './program.js';

export const monitoringScenarios: Record<string, Scenario> = {
  async 'workers are listed while they are open'(p) {
    const seeWorkers = async () =>
      p.see(
        (await p.queue.getWorkers())
          .map(({ name, rawname }) => `${name} ${rawname.replace(p.options.prefix, '')}`)
          .sort(),
      );
    await seeWorkers();
    const workers = [{ name: 'first' }, { autorun: false }].map((options) =>
      p.worker(async () => 1, options),
    );
    for (const worker of workers) await worker.waitUntilReady();
    await seeWorkers();
    await workers[1].close();
    await waitFor('Redis to drop the connection', async () => (await p.queue.getWorkersCount()) === 1);
    await seeWorkers();
  },

  async 'the meta data has the limits and the pause'(p) {
    await p.queue.setGlobalRateLimit(3, 1_000);
    p.see(await p.queue.getMeta(), await p.queue.getVersion());
    await p.queue.setGlobalConcurrency(2);
    await p.queue.pause();
    p.see(await p.queue.getMeta());
  },

  async 'metrics count the final outcomes of the workers that have the option'(p) {
    await p.queue.add('uncounted', {});
    await p.work(1, async () => 1);
    p.see(await p.queue.getMetrics('completed'));
    await p.queue.add('good', {}, { removeOnComplete: true });
    await p.queue.add('bad', {}, { attempts: 2 });
    await p.work(3, async ({ name }) => name === 'good' || Promise.reject(new Error('no')), {
      metrics: { maxDataPoints: 5 },
    });
    for (const type of ['completed', 'failed'] as const) p.see((await p.queue.getMetrics(type)).meta.count);
    p.see(await p.queue.exportPrometheusMetrics({ site: 'a"b\\c\n' }));
    await p.queue.obliterate();
    p.see(await p.queue.getMetrics('failed'));
  },
};
