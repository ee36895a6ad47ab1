// @module-tag no-server
import { expect, test } from 'vitest';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { testBackendContext } from '../../lib/testing.js';

// None of them connects before its first use.
test.each(
  Object.entries({
    sql: sql({ url: 'sqlite::memory:' }),
    redis: redis({ url: 'redis://127.0.0.1' }),
    rabbitmq: rabbitmq({ url: 'amqp://127.0.0.1' }),
    sqs: sqs({ region: 'eu-central-1', endpoint: 'http://127.0.0.1' }),
  }),
)('the methods of the %s backend work through Object.create() and a proxy', async (_, factory) => {
  const backend = await factory(testBackendContext());
  for (const wrapper of [Object.create(backend), new Proxy(backend, {})]) {
    expect(wrapper.settlesBeforeReserve).toBe(backend.settlesBeforeReserve);
    await wrapper.close();
  }
});
