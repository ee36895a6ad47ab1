// @module-tag no-server
import { context, metrics, propagation, trace } from '@opentelemetry/api';
import { expect, test } from 'vitest';
import { QueueException } from '../../lib/index.js';
import { openTelemetry } from '../../lib/opentelemetry.js';
import { mentions } from '../support/mentions.js';

test.each([
  [{ recordException: true }, ['recordException', 'recordExceptions']],
  [{ follows: 'child' }, ['follows', 'parent', 'link']],
  [{ recordExceptions: 'yes' }, ['recordExceptions']],
  [{ measureWatchedQueues: 1 }, ['measureWatchedQueues']],
  [{ measureQueues: 'mail' }, ['measureQueues']],
  [{ measureQueues: { default: ['a.b'] } }, ['measureQueues.default']],
  [{ measureQueues: { default: 'mail' } }, ['measureQueues.default']],
])('openTelemetry(%o) is refused', (options, facts) => {
  expect(() => openTelemetry(options as never)).toThrow(QueueException);
  expect(() => openTelemetry(options as never)).toThrow(mentions(...facts));
});

test('without an SDK it records nothing and disturbs nothing', async () => {
  // Files of one process share what another of them registered.
  for (const api of [context, metrics, propagation, trace]) api.disable();
  const span = openTelemetry().startPush?.({ id: '1', class: 'A', queue: 'q', connection: 'default' });
  expect(span?.carrier).toEqual({});
  expect(() => span?.end(new Error('no'), null)).not.toThrow();
});
