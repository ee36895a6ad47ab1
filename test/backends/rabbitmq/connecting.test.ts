import { describe, expect, it } from 'vitest';
import { waitFor } from '../../support/eventually.js';
import { newJob } from '../../support/backends/jobs.js';
import { freePort } from '../../support/network/free-port.mjs';
import { openRabbitMq, openWire, useVhost } from '../../support/rabbitmq/queue.js';
import { rabbitmqctl } from '../../support/rabbitmq/servers.js';
import { isTested } from '../../support/servers.js';

describe.runIf(isTested('rabbitmq'))('a connection to RabbitMQ', () => {
  const vhost = useVhost();

  it('fails over to the next host, and back when that host goes down', async () => {
    const [first, second] = [await openWire(vhost.url), await openWire(vhost.url)];
    first.down();
    const nobody = Object.assign(new URL(vhost.url), { port: String(await freePort()) });
    const url = [nobody.href, first.through(vhost.url), second.through(vhost.url)];
    const backend = await openRabbitMq(url, { queuePrefix: 'test-hosts-' });
    const isPushed = async (): Promise<boolean> => (await backend.store([newJob()]))[0]?.status === 'applied';
    expect(await isPushed()).toBe(true);
    expect([first.connections, second.connections]).toEqual([0, 1]);
    first.up();
    second.down();
    // A push that is sent before the loss is noticed has an unknown outcome.
    await waitFor('a push over the first host', isPushed);
    expect([first.connections, second.connections]).toEqual([1, 0]);
  });

  it('has a name and a heartbeat in the connection list of the broker', async () => {
    const named = await openRabbitMq(vhost.url, { connectionName: 'orders of a test', heartbeatSeconds: 17 });
    const plain = await openRabbitMq(vhost.url);
    await Promise.all([named.connect(), plain.connect()]);
    const listed = await rabbitmqctl('list_connections', 'vhost', 'timeout', 'client_properties');
    const lines = listed.split('\n').filter((line) => line.startsWith(`${vhost.name}\t`));
    const linesOf = (name: string): string[] =>
      lines.filter((line) => line.includes(`"connection_name","${name}"`));
    expect(linesOf('orders of a test')).toEqual([expect.stringContaining('\t17\t')]);
    const [line = ''] = linesOf('kinetis default');
    const seconds = Number(line.split('\t')[1]);
    expect(seconds).toBeGreaterThanOrEqual(10);
    expect(seconds).toBeLessThanOrEqual(30);
  });
});
