import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'amqplib';
import {
  deadQueue,
  deadQueueName,
  quorumDeadQueue,
  quorumDeadQueueName,
  workQueueName,
  workTopology,
} from '../../../lib/backends/rabbitmq/topology.js';
import { ladderQueues, ladderTopology } from '../../../lib/backends/rabbitmq/delays.js';
import { type TopologyOptions, rabbitMqSettings } from '../../../lib/backends/rabbitmq/rabbitmq.options.js';
import { rabbitmq, type RabbitMqOptions } from '../../../lib/rabbitmq.js';
import { amqpConfirmations, amqpRequests } from '../../support/rabbitmq/amqp-frames.js';
import { newPrivateRabbitmq } from '../../support/rabbitmq/private-server.js';
import { started } from '../../support/processes/private-server.js';
import { declare } from '../../support/rabbitmq/queue.js';
import { rabbitmqTestUrl } from '../../support/rabbitmq/servers.js';
import { type DeliveryRules, ALL_QUEUES, type OpenTargetOptions, type TargetKind } from '../target.js';
import { FENCED_LEASES } from './delivery-rules.js';
import { faultEnvironment } from './fault-environment.js';
import type { Address, Protocol } from './fault-wire.js';
import { serverFaults } from './server-faults.js';
import { storedTarget } from './stored-target.js';
import { newTestName } from './test-name.js';
import { onlyAddress, openRoutes } from './routes.js';

const PROTOCOL: Protocol = {
  requests: amqpRequests,
  answers: amqpConfirmations,
  confirmsSettlements: false,
};
/** Short heartbeats detect a silent broker or worker quickly, so that a run takes seconds. */
const HEARTBEAT_SECONDS = 1;
const TIMEOUT_MS = 1_500;
const DIRECTORY_WRITTEN_MS = 1_500;

const RULES: DeliveryRules = {
  ...FENCED_LEASES,
  fenced: false,
  leases: false,
  // The broker closes a connection after two silent intervals, and a client sends a heartbeat every half interval.
  silenceSeconds: 1.5 * HEARTBEAT_SECONDS,
  confirmsAcks: false,
};

export const rabbitmqTarget = targetOf('rabbitmq', 'classic', RULES);
export const rabbitmqQuorumTarget = targetOf('rabbitmq-quorum', 'quorum', RULES);

function targetOf(
  name: 'rabbitmq' | 'rabbitmq-quorum',
  queueType: 'classic' | 'quorum',
  rules: DeliveryRules,
): TargetKind {
  const kind = { name, rules };
  return { ...kind, open: (options) => open(queueType, kind, options) };
}

async function open(
  queueType: 'classic' | 'quorum',
  kind: Pick<TargetKind, 'name' | 'rules'>,
  { needs, leaseSeconds }: OpenTargetOptions,
) {
  const server = needs.server ? await started(await newPrivateRabbitmq()) : null;
  const url = server?.url ?? rabbitmqTestUrl();
  const queuePrefix = `${newTestName()}-`;
  const optionsAt = ({ host, port }: Address): RabbitMqOptions => ({
    url: Object.assign(new URL(url), { hostname: host, port: String(port) }).href,
    queuePrefix,
    queueType,
    heartbeatSeconds: HEARTBEAT_SECONDS,
    ...(needs.server || needs.proxy ? { connectTimeoutMs: TIMEOUT_MS, confirmTimeoutMs: TIMEOUT_MS } : {}),
  });
  if (server !== null && queueType === 'quorum') await declareLongAgo(url, { queuePrefix, queueType });
  const address = { host: url.hostname, port: Number(url.port) || 5_672 };
  const routes = await openRoutes([address], PROTOCOL, needs.proxy);
  return storedTarget({
    kind,
    leaseSeconds,
    environment: (role) =>
      faultEnvironment({ driver: 'rabbitmq', options: optionsAt(onlyAddress(routes.addresses[role])) }),
    direct: rabbitmq(optionsAt(address)),
    server: server === null ? null : serverFaults(server),
    proxies: routes.proxies,
    async remove() {
      await routes.close();
      if (server !== null) await server.remove();
      else for (const queue of ALL_QUEUES) await deleteQueues(url, workQueueName(queuePrefix, queue));
    },
  });
}

/**
 * A broker killed within a second of creating a quorum queue can lose that queue's log, even after confirms, because it
 * records the log's location late. No event signals when it has done so.
 */
async function declareLongAgo(url: URL, topology: TopologyOptions): Promise<void> {
  const connection = await connect(url.href);
  const channel = await connection.createChannel();
  const settings = rabbitMqSettings(topology);
  for (const queue of ALL_QUEUES) {
    await declare(channel, workTopology(settings, queue));
    await declare(channel, [deadQueue(settings, queue), quorumDeadQueue(settings, queue)]);
    // The delay queue for released jobs.
    await declare(channel, ladderTopology(workQueueName(settings.queuePrefix, queue), settings.queueType, 0));
  }
  await connection.close();
  await sleep(DIRECTORY_WRITTEN_MS);
}

/** Also deletes the auxiliary queues. Deleting a missing queue is not an error. */
async function deleteQueues(url: URL, workQueue: string): Promise<void> {
  const connection = await connect(url.href);
  const channel = await connection.createChannel();
  for (const tier of ladderQueues(workQueue).toReversed()) {
    await channel.deleteQueue(tier);
    await channel.deleteExchange(`${tier}.in`);
  }
  for (const queue of [workQueue, quorumDeadQueueName(workQueue), deadQueueName(workQueue)])
    await channel.deleteQueue(queue);
  await connection.close();
}
