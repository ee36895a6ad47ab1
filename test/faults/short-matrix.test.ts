// The fault runs of the servers tier. Each fault hits by construction, and no rule here reads a clock.
import { expect, test } from 'vitest';
import { isTested } from '../support/servers.js';
import { pushReplyLost } from './cells/network/push-reply-lost.js';
import { crossedSettlement } from './cells/process/crossed-settlement.js';
import { killedBeforeAck } from './cells/process/killed-before-ack.js';
import { TARGETS } from './targets/index.js';
import { runTrial } from './trial.js';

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
  'fault-did-not-bite',
];

const runs = [
  // Here leases must end by themselves. One that ends too early only causes a second delivery, which is allowed.
  { cell: killedBeforeAck, leaseSeconds: 2, on: ['postgres', 'mariadb', 'redis', 'rabbitmq', 'sqs'] },
  { cell: crossedSettlement, leaseSeconds: 600, on: ['postgres', 'mariadb', 'redis'] },
  { cell: pushReplyLost, leaseSeconds: 2, on: ['redis', 'rabbitmq'] },
] as const;

for (const { cell, leaseSeconds, on } of runs) {
  test.each(on.filter(isTested))(
    `${cell.title} on %s loses, invents and leaves no job`,
    { timeout: 300_000 },
    async (name) => {
      const options = { cell, target: TARGETS[name], seed: 1, leaseSeconds, drainDeadlineMs: 180_000 };
      const { verdict, folder } = await runTrial({ ...options, rules: RULES });
      expect(verdict.violations, `The histories are in ${folder}.`).toEqual([]);
    },
  );
}
