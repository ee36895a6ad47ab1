import { fork } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { BackendFactory, QueueBackend } from '../../lib/contract/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { sqs } from '../../lib/sqs.js';
import { testBackendContext } from '../../lib/testing/conformance/harness.js';
import { newJob, SETTLEMENTS } from '../support/backends/jobs.js';
import { deferred } from '../support/eventually.js';
import { jumpClock } from '../support/freeze.js';
import { TcpProxy, type Wire } from '../support/network/tcp-proxy.js';
import { LONG_TIMEOUTS, useVhost } from '../support/rabbitmq/queue.js';
import { LONG_TIMEOUT, newPrefix, privateCluster } from '../support/redis/queue.js';
import { redisTestUrl } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import { newQueueDatabase } from '../support/sql/server-queue.js';
import { describeWithEachDriver } from '../support/sql/servers.js';
import { SqsEmulator } from '../support/sqs/emulator.js';

const FACTORIES = { rabbitmq, redis, sql, sqs };
const APPLIED = [{ status: 'applied' }];
const RELEASE = { tags: ['release'] };

/** What happens to the open connections during a freeze. The client learns of a reset only when it writes. */
type Ending = 'closed' | 'reset' | 'silent';

/** Stands between a backend and its servers. */
class Gateway {
  readonly #wires: (Wire & { ending?: Ending })[] = [];
  #heldResponses: (() => void)[] | undefined;
  onRequest: (chunk: Buffer) => void = () => undefined;

  get opened(): number {
    return this.#wires.length;
  }

  /** Returns the port that leads to the server. */
  async to(host: string, port: number): Promise<number> {
    const relay = (wire: Wire & { ending?: Ending }) => {
      this.#wires.push(wire);
      return {
        fromClient: (chunk: Buffer): void => {
          if (wire.ending === 'reset') wire.client.resetAndDestroy();
          if (wire.ending === undefined) wire.server.write(chunk);
          this.onRequest(chunk);
        },
        fromServer: (chunk: Buffer): void => {
          if (this.#heldResponses !== undefined) this.#heldResponses.push(() => wire.client.write(chunk));
          else if (wire.ending === undefined) wire.client.write(chunk);
        },
      };
    };
    const proxy = await TcpProxy.open({ host, port, relay });
    onTestFinished(() => proxy.close());
    return proxy.port;
  }

  end(ending: Ending): void {
    for (const wire of this.#wires) wire.ending = ending;
    if (ending === 'closed') for (const wire of this.#wires) wire.cut();
  }

  /** Holds all responses back until the returned function is called. */
  hold(): () => void {
    const held = (this.#heldResponses = [] as (() => void)[]);
    return () => {
      this.#heldResponses = undefined;
      for (const send of held) send();
    };
  }
}

type Setup = (gateway: Gateway) => Promise<readonly [name: keyof typeof FACTORIES, options: object]>;

async function open(setup: Setup): Promise<{ backend: QueueBackend; gateway: Gateway }> {
  const gateway = new Gateway();
  const [name, options] = await setup(gateway);
  const backend = await (FACTORIES[name] as (options: object) => BackendFactory)(options)(
    testBackendContext(),
  );
  onTestFinished(() => backend.close());
  expect(await backend.store([newJob()])).toEqual(APPLIED);
  return { backend, gateway };
}

function freezeCases(setup: Setup, { pings = true } = {}): void {
  async function expectStoredOnce(endings: readonly Ending[]): Promise<void> {
    const { backend, gateway } = await open(setup);
    for (const ending of endings) {
      await backend.count('mail');
      gateway.end(ending);
      jumpClock('wall', 2_000);
      const outcomes = await Promise.all([backend.store([newJob()]), backend.store([newJob()])]);
      expect(outcomes, ending).toEqual([APPLIED, APPLIED]);
    }
    expect((await backend.count('mail')).ready).toBe(1 + 2 * endings.length);
  }

  it('stores a push once, although its connection was closed or reset', () =>
    expectStoredOnce(['closed', 'reset']));

  it('stores a push once, although its connection is silent', RELEASE, () => expectStoredOnce(['silent']));

  it(`${pings ? 'keeps' : 'replaces'} a connection that works`, RELEASE, async () => {
    const { backend, gateway } = await open(setup);
    const { opened } = gateway;
    jumpClock('wall', 2_000);
    expect(await backend.store([newJob()])).toEqual(APPLIED);
    expect(gateway.opened).toBe(pings ? opened : opened + 1);
  });

  it('does not break a push that waits for a slow server', RELEASE, async () => {
    const { backend, gateway } = await open(setup);
    const release = gateway.hold();
    const sent = new Promise((resolve) => (gateway.onRequest = resolve));
    const first = backend.store([newJob()]);
    await sent;
    jumpClock('wall', 2_000);
    const second = backend.store([newJob()]);
    await sleep(1_500);
    release();
    expect([await first, await second]).toEqual([APPLIED, APPLIED]);
  });

  it('stores the first push of a process after SIGSTOP', RELEASE, async () => {
    const gateway = new Gateway();
    const [name, options] = await setup(gateway);
    const child = fork('test/support/processes/frozen-producer.mjs', [name, JSON.stringify(options)]);
    onTestFinished(() => void child.kill('SIGKILL'));
    const push = async (): Promise<unknown> => child.send(newJob()) && (await once(child, 'message'))[0];
    await once(child, 'message');
    expect(await push()).toBe('applied');
    for (const ending of ['closed', 'reset', 'silent'] as const) {
      for (const isEarly of [true, false]) {
        child.kill('SIGSTOP');
        await sleep(800);
        gateway.end(ending);
        const pushing = isEarly ? push() : sleep(250).then(push);
        child.kill('SIGCONT');
        expect(await pushing, `${ending}, ${isEarly ? 'before' : 'after'} the thaw`).toBe('applied');
      }
    }
  });
}

/** A handler that blocks the event loop again would delay a renewal that waited for a ping. */
function renewalCase(setup: Setup): void {
  it('renews a lease without a ping', async () => {
    const { backend, gateway } = await open(setup);
    const [item] = await backend.reserve(['mail'], 1);
    const requests: Buffer[] = [];
    gateway.onRequest = (chunk) => requests.push(chunk);
    jumpClock('wall', 2_000);
    expect(await backend.settle([SETTLEMENTS.extend(item?.receipt)])).toEqual(APPLIED);
    expect(requests.join()).not.toMatch(/\bping\b|select 1$/i);
  });
}

describe.runIf(isTested('redis'))('after a freeze, redis', () => {
  const setup: Setup = async (gateway) => {
    const url = redisTestUrl();
    url.host = `127.0.0.1:${await gateway.to(url.hostname, Number(url.port) || 6379)}`;
    return ['redis', { url: url.href, prefix: newPrefix().prefix, ...LONG_TIMEOUT }];
  };
  freezeCases(setup);
  renewalCase(setup);

  it('writes to the state store', async () => {
    const { backend, gateway } = await open(setup);
    gateway.end('reset');
    jumpClock('wall', 2_000);
    const write = { kind: 'test', name: 'a', ifVersion: null, put: { version: '1', value: '{}' } };
    expect(await backend.stateStore().write([write])).toMatchObject(APPLIED);
  });

  it('does not break a settlement that follows the ping to a slow server', RELEASE, async () => {
    const { backend, gateway } = await open(setup);
    const [item] = await backend.reserve(['mail'], 1);
    const release = gateway.hold();
    const pinged = new Promise((resolve) => (gateway.onRequest = resolve));
    jumpClock('wall', 2_000);
    const counting = backend.count('mail');
    await pinged;
    const settling = backend.settle([SETTLEMENTS.ack(item?.receipt)]);
    await sleep(1_500);
    release();
    expect(await settling).toEqual(APPLIED);
    await counting;
  });

  it('stores a push that close() overtakes during the ping', async () => {
    const { backend, gateway } = await open(setup);
    const pinged = deferred();
    gateway.onRequest = () => pinged.resolve();
    jumpClock('wall', 2_000);
    const storing = backend.store([newJob()]);
    await pinged.promise;
    await backend.close();
    expect(await storing).toEqual(APPLIED);
  });
});

describe.runIf(isTested('redis-cluster'))('after a freeze, a Redis Cluster', () => {
  freezeCases(async (gateway) => {
    const cluster = await privateCluster();
    const ports = await Promise.all(cluster.nodes.map(({ host, port }) => gateway.to(host, port)));
    await cluster.announce(ports);
    const nodes = ports.map((port) => ({ host: '127.0.0.1', port }));
    return ['redis', { cluster: { nodes }, ...LONG_TIMEOUT }];
  });
});

describeWithEachDriver('after a freeze, sql', (driver) => {
  const setup: Setup = async (gateway) => {
    const port = await gateway.to(driver.address.host, driver.address.port);
    const connection = { ...(await newQueueDatabase(driver)), host: '127.0.0.1', port };
    return ['sql', { connection, notify: false, acquireTimeoutMs: 15_000 }];
  };
  freezeCases(setup);
  renewalCase(setup);
});

describe.runIf(isTested('rabbitmq'))('after a freeze, rabbitmq', () => {
  const vhost = useVhost();
  const setup: Setup = async (gateway) => {
    const url = new URL(vhost.url);
    url.host = `127.0.0.1:${await gateway.to(url.hostname, Number(url.port) || 5_672)}`;
    return ['rabbitmq', { url: url.href, queuePrefix: `test-${newJob().id}-`, ...LONG_TIMEOUTS }];
  };
  freezeCases(setup);

  it('keeps its deliveries although the broker is slow', RELEASE, async () => {
    const { backend, gateway } = await open(setup);
    const [item] = await backend.reserve(['mail'], 1);
    const release = gateway.hold();
    jumpClock('wall', 2_000);
    const counting = backend.count('mail');
    await sleep(1_500);
    release();
    expect(await counting).toMatchObject({ ready: 0 });
    expect(await backend.settle([SETTLEMENTS.ack(item?.receipt)])).toEqual(APPLIED);
  });
});

describe.runIf(isTested('sqs'))('after a freeze, sqs', () => {
  const setup: Setup = async (gateway) => {
    const emulator = await SqsEmulator.start();
    onTestFinished(() => emulator.stop());
    await emulator.createQueue('mail');
    const endpoint = `http://127.0.0.1:${await gateway.to('127.0.0.1', emulator.port)}`;
    const credentials = { accessKeyId: 'test', secretAccessKey: 'test' };
    return ['sqs', { endpoint, region: 'us-east-1', credentials, requestTimeoutMs: 40_000 }];
  };
  freezeCases(setup, { pings: false });
});
