import { afterAll, describe } from 'vitest';
import { openRabbitMqHarnesses } from '../../support/conformance/rabbitmq-harness.js';
import { runConformance, withoutWaiting } from '../../support/conformance/run-conformance.js';
import { isTested } from '../../support/servers.js';

const options = { lacks: ['clock', 'silenceAck', 'refuse'], concurrent: true } as const;

describe.each(['rabbitmq'].filter(isTested))('%s', async () => {
  const { ladder, hold, close } = await openRabbitMqHarnesses('classic');
  afterAll(close);
  runConformance(withoutWaiting(ladder), options);

  // Nobody can move the broker's clock, so these cases must be quick enough to look before a delay ends.
  describe('in real time', { tags: ['release', 'versions'] }, () => {
    runConformance(ladder, options);
    runConformance(hold, options);
  });
});

describe.each(['rabbitmq-quorum'].filter(isTested))('%s', async () => {
  const { ladder, hold, close } = await openRabbitMqHarnesses('quorum');
  afterAll(close);
  runConformance(ladder, options);
  runConformance(hold, options);
});
