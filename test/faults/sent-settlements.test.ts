// @module-tag no-server
import { expect, it } from 'vitest';
import { SentSettlements } from './app/sent-settlements.js';

it('keeps the times of a stale ack and a requeue of one job apart', async () => {
  const id = 'a'.repeat(32);
  const items = ['lost', 'redelivered'].map((receipt) => ({ receipt, body: JSON.stringify({ id }) }));
  const sent = new SentSettlements();
  const backend = await sent.watching(() => ({ reserve: async () => items, settle: async () => [] }))({});
  await backend.reserve(['faults'], 2);
  await backend.settle([{ operation: 'ack', receipt: 'lost' }]);
  await backend.settle([{ operation: 'defer', receipt: 'redelivered' }]);
  expect(sent.takeSentUs(id, 'ack')).toBeLessThanOrEqual(sent.takeSentUs(id, 'defer'));
});
