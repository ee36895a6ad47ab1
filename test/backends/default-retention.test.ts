// @module-tag release
import { expect, it, onTestFinished } from 'vitest';
import { eventually } from '../support/eventually.js';
import { FeatureFixture } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { jobs } from '../support/site.js';

const COUNT = 11_500;

describeOnEachSite(
  'the default retention of failed jobs',
  (servers) => {
    it('keeps every job that an outage has failed, and reports the pile', async () => {
      const fixture = new FeatureFixture(servers);
      onTestFinished(() => fixture.stop());
      const causes = async () =>
        (await fixture.admin.findings({ observeSeconds: 0 })).map(({ cause }) => cause);
      expect(await causes()).not.toContain('failed-pile');
      fixture.handler = () => Promise.reject(new Error('503'));
      for (let pushed = 0; pushed < COUNT; pushed += 500) await fixture.queue.pushMany(jobs(500));
      const worker = fixture.worker({ concurrency: 200 });
      const running = worker.run();
      await eventually('the failures', () => fixture.disposed === COUNT, 50_000);
      await Promise.all([worker.stop(), running]);
      expect(await fixture.queue.counts('default')).toMatchObject({ failed: COUNT });
      expect(await causes()).toContain('failed-pile');
    });
  },
  (backend) => ['sqlite', 'postgres', 'redis'].includes(backend),
);
