import { expect, test } from 'vitest';
import { StaleJobHandleException } from '../../lib/contract/index.js';
import { mentions } from '../support/mentions.js';

test('the error of a stale delivery names the operation, the queue and the job', () => {
  const { message } = new StaleJobHandleException('ack', 'mail', 'abc');
  expect(message).toMatch(mentions('ack', 'mail', 'abc'));
});
