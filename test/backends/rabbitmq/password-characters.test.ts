// @module-tag no-server
import { expect, it } from 'vitest';
import { RABBITMQ_OPTIONS } from '../../../lib/module/configuration/broker-variables.js';
import { readOption } from '../../../lib/module/configuration/option.js';
import { rabbitmq } from '../../../lib/rabbitmq.js';

const HINT = /percent-encod/i;

it.each(['%', '/', '?', '#'])(
  'an unencoded %s in a password gets advice, and the password is not shown',
  (character) => {
    const call = (): unknown => rabbitmq({ url: `amqp://ada:hunter2${character}x@host:5672/shop` });
    expect(call).toThrow(HINT);
    expect(call).not.toThrow(/hunter2/);
  },
);

it('the environment variable gets the same advice', () => {
  const read = (): unknown =>
    readOption(RABBITMQ_OPTIONS.url, 'QUEUE_RABBITMQ_URL', 'amqp://ada:hunter2/x@host');
  expect(read).toThrow(HINT);
  expect(read).not.toThrow(/hunter2/);
});

it.each(['%25', '%2F', '%3F', '%23'])('%s in a password is accepted', (encoded) => {
  expect(() => rabbitmq({ url: `amqp://ada:hunter2${encoded}x@host:5672/shop` })).not.toThrow();
});
