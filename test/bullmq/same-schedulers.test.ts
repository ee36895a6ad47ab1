import * as bullMq5 from 'bullmq-5';
import { describe, test, vi } from 'vitest';
import { isTested } from '../support/servers.js';
import { testScenarios } from './support/call-scenarios.js';
import { bullMq5Scenarios } from './support/name-scenarios.js';
import { HOUR, onBullMq, type Scenario, type Site, useSite } from './support/program.js';
import { backoffScenario, repeatScenario, schedulerScenarios } from './support/scheduler-scenarios.js';

const withFakeTimers: Scenario = async (p) => {
  await p.queue.waitUntilReady();
  vi.useFakeTimers({ toFake: ['Date', 'setTimeout', 'clearTimeout'], now: 0 });
  await p.queue.upsertJobScheduler('a', { pattern: '0 * * * *', tz: 'UTC' });
  vi.advanceTimersByTime(HOUR);
  vi.useRealTimers();
  await p.work(1, async ({ opts }) => p.see(opts.prevMillis), {}, '');
};

for (const site of ['redis', 'postgres', 'memory', 'sqlite', 'mariadb', 'rabbitmq', 'sqs'] satisfies Site[]) {
  const tags = site === 'redis' ? [] : ['release'];
  describe.runIf(isTested('redis') && isTested(site))(`schedulers as on BullMQ (${site})`, { tags }, () => {
    const { run } = useSite(site);
    const isBroker = site === 'rabbitmq' || site === 'sqs';
    const scenarios = {
      'the backoff of a run holds up no other': backoffScenario,
      ...(!isBroker && {
        ...schedulerScenarios,
        ...bullMq5Scenarios,
        'repeatable jobs have the same keys': repeatScenario,
      }),
    };

    testScenarios(Object.entries(scenarios), async (name, scenario, expect) => {
      const lib = scenario === repeatScenario || name in bullMq5Scenarios ? bullMq5 : undefined;
      const [ours, theirs] = await Promise.all([run(scenario), onBullMq(scenario, lib)]);
      expect(ours).toEqual(theirs);
    });

    test.runIf(site === 'redis' || site === 'postgres')(
      'fake timers make a run due',
      async ({ expect, onTestFinished }) => {
        onTestFinished(() => void vi.useRealTimers());
        expect(await run(withFakeTimers)).toEqual([[HOUR]]);
      },
    );
  });
}
