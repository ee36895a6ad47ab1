// The fault runs of the servers tier, one for each backend. Each fault hits by construction, and no rule here reads a clock.
import { expect, test } from 'vitest';
import { isTested } from '../support/servers.js';
import { pushReplyLost } from './scenarios/network/reply-lost.js';
import { crossedSettlement } from './scenarios/process/crossed-settlement.js';
import { killedBeforeAck } from './scenarios/process/worker-killed.js';
import { TARGETS } from './targets/index.js';
import { executeRun } from './run/execute.js';

const RULES = [
  'lost',
  'unexpected',
  'late-settlement-applied',
  'settled-twice',
  'left-behind',
  'dropped-unseen',
  // Without these three, a run in which nothing happened would pass.
  'not-accepted',
  'not-drained',
  'fault-missed',
];

const runs = [
  // Here leases must end by themselves. One that ends too early only causes a second delivery, which is allowed.
  { scenario: killedBeforeAck, leaseSeconds: 2, on: ['postgres', 'redis', 'sqs'] },
  { scenario: crossedSettlement, leaseSeconds: 600, on: ['mariadb'] },
  { scenario: pushReplyLost, leaseSeconds: 2, on: ['rabbitmq'] },
] as const;

for (const { scenario, leaseSeconds, on } of runs) {
  test.each(on.filter(isTested))(
    `${scenario.title} on %s loses, invents and leaves no job`,
    { timeout: 300_000 },
    async (name) => {
      const options = { scenario, target: TARGETS[name], seed: 1, leaseSeconds, drainDeadlineMs: 180_000 };
      const { verdict, folder } = await executeRun({ ...options, rules: RULES });
      expect(verdict.violations, `The histories are in ${folder}.`).toEqual([]);
    },
  );
}
