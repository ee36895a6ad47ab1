import { certificateFindings, ok, problem, warning } from '../../contract/findings.js';
import { type Finding, QueueConfigurationException } from '../../contract/index.js';
import type { PassiveChannel } from './channels.js';
import type { Connection } from './connection.js';
import { findDeadQueues } from './dead-letter-queues.js';
import { ACCESS_REFUSED, brokerText, isStopped, replyCodeOf } from './errors.js';
import type { RabbitMqSettings } from './rabbitmq.options.js';
import type { Session } from './session.js';
import { deadQueue, quorumDeadQueue, type Topology, workQueueName, workTopology } from './topology.js';

/** Checks the TLS options, and for each queue whether a producer or a worker could declare it. Nothing is created. */
export async function diagnoseRabbitMq(
  connection: Connection,
  queues: readonly string[],
): Promise<readonly Finding[]> {
  const { addresses, tls } = connection.settings;
  const findings = certificateFindings(addresses.map(({ protocol }) => protocol === 'amqps' && tls));
  if (queues.length === 0) {
    const message = 'no queue was named, so queue arguments and permissions were not checked';
    return [...findings, warning('topology', message, 'name the queues, as in --queue=mail,default')];
  }
  const session = await connection.session();
  for (const queue of queues) findings.push(await checkQueue(session, queue));
  return findings;
}

async function checkQueue(session: Session, queue: string): Promise<Finding> {
  const { settings } = session;
  const topic = `queue ${queue}`;
  // Not every RabbitMQ version says which permission is missing.
  let action = 'declare the queue, which needs the configure permission';
  try {
    if (!(await findDeadQueues(session, queue)).isComplete) {
      const { name } = deadQueue(settings, queue);
      return warning(topic, `its dead-letter queue "${name}" is unavailable`, 'start the node of that queue');
    }
    const name = workQueueName(settings.queuePrefix, queue);
    const workQueue = await session.withPassiveChannel((channel) => channel.checkQueue(name));
    if (workQueue === null) {
      return warning(
        topic,
        'the queue does not exist yet, so its arguments and permissions were not checked',
        'push a job or start a worker to create it, or check the name and queuePrefix',
      );
    }
    const existing = await session.withPassiveChannel((channel) =>
      existingTopology(channel, settings, queue),
    );
    await session.declarations.channel.declare(existing.filter(({ kind }) => kind !== 'binding'));
    action = 'bind the queue, which needs the write permission on it and the read permission on its exchange';
    await session.declarations.channel.declare(existing.filter(({ kind }) => kind === 'binding'));
    // A worker with several queues polls them, so it is not a consumer.
    const consumers = `${workQueue.consumerCount} ${workQueue.consumerCount === 1 ? 'consumer' : 'consumers'}`;
    return ok(topic, `its arguments match this connection, and it has ${consumers}`);
  } catch (error) {
    if (error instanceof QueueConfigurationException) {
      return problem(
        topic,
        `its arguments do not match this connection, so pushes are rejected (${brokerText(error.cause)})`,
        'give all processes the same options, or drain and delete the queue first',
      );
    }
    if (isStopped(error)) return problem(topic, brokerText(error), 'start the node of that queue');
    if (replyCodeOf(error) !== ACCESS_REFUSED) throw error;
    const message = `the user may not ${action} (${brokerText(error)})`;
    return problem(topic, message, 'grant the permissions that docs/backends/rabbitmq.md lists');
  }
}

/** Returns the declarations of a queue that would create no queue or exchange. */
async function existingTopology(
  channel: PassiveChannel,
  settings: RabbitMqSettings,
  queue: string,
): Promise<Topology> {
  const dead = deadQueue(settings, queue);
  const topology = [
    dead,
    ...(settings.queueType === 'quorum' ? [quorumDeadQueue(settings, queue)] : []),
    ...workTopology(settings, queue).filter(
      (entity) => entity.kind === 'binding' || entity.name !== dead.name,
    ),
  ];
  const names = new Set<string>();
  for (const entity of topology) {
    if (entity.kind === 'queue' && (await channel.checkQueue(entity.name)) !== null) names.add(entity.name);
    if (entity.kind === 'exchange' && (await channel.hasExchange(entity.name))) names.add(entity.name);
  }
  return topology.filter((entity) =>
    entity.kind === 'binding'
      ? names.has(entity.exchange) && names.has(entity.to.name)
      : names.has(entity.name),
  );
}
