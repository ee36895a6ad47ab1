// @module-tag release
// It starts two brokers.
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { newPrivateRabbitmq, type PrivateRabbitmq } from '../../support/rabbitmq/private-server.js';
import { plainChannel } from '../../support/rabbitmq/queue.js';
import { newVhost, rabbitmqctl } from '../../support/rabbitmq/servers.js';
import { isTested } from '../../support/servers.js';

async function vhostsOf(server: PrivateRabbitmq): Promise<string[]> {
  return (await server.control('list_vhosts', '--no-table-headers')).trim().split('\n');
}

describe.runIf(isTested('rabbitmq'))('the RabbitMQ harness', () => {
  /** The server that `rabbitmqctl` on the PATH reaches. */
  let local: PrivateRabbitmq;
  let other: PrivateRabbitmq;
  beforeAll(async () => {
    local = await newPrivateRabbitmq();
    other = await newPrivateRabbitmq();
    await Promise.all([local.start(), other.start()]);
  }, 180_000);
  afterAll(() => Promise.all([local?.remove(), other?.remove()]));
  beforeEach(() => {
    for (const [name, value] of Object.entries(local.environment)) vi.stubEnv(name, value);
    vi.stubEnv('KINETIS_TEST_RABBITMQ_NODE', undefined);
  });
  afterEach(() => void vi.unstubAllEnvs());

  it('changes nothing when rabbitmqctl reaches another server than the URL', async () => {
    vi.stubEnv('KINETIS_TEST_RABBITMQ_URL', other.url.href);
    await expect(newVhost()).rejects.toThrow('KINETIS_TEST_RABBITMQ_NODE');
    await expect(rabbitmqctl('add_vhost', 'stray')).rejects.toThrow('KINETIS_TEST_RABBITMQ_NODE');
    expect([await vhostsOf(local), await vhostsOf(other)]).toEqual([['/'], ['/']]);
  });

  it('acts on the node that KINETIS_TEST_RABBITMQ_NODE names', async () => {
    vi.stubEnv('KINETIS_TEST_RABBITMQ_URL', local.url.href);
    vi.stubEnv('RABBITMQ_NODENAME', 'nobody@localhost');
    vi.stubEnv('KINETIS_TEST_RABBITMQ_NODE', local.environment['RABBITMQ_NODENAME']);
    const vhost = await newVhost();
    await (await plainChannel(vhost.url)).assertQueue('permitted');
    expect(await vhostsOf(local)).toContain(vhost.name);
    await vhost.remove();
    expect(await vhostsOf(local)).toEqual(['/']);
  });
});
