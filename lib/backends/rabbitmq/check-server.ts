import type { ProbeResult, ServerReport } from '../../contract/index.js';
import { timed } from '../../contract/request-timing.js';
import { DeadlineExceeded } from '../../internal/deadline.js';
import type { Connection } from './connection.js';
import { ACCESS_REFUSED, replyCodeOf } from './errors.js';
import { publishProperties } from './message.js';
import type { Session } from './session.js';

/** No queue can have this name, because the broker reserves its prefix. So the message is dropped. */
const NO_QUEUE = 'amq.kinetis-probe';

/** It uses the application's connections. A new one would stay on the broker for as long as an alarm blocks it. */
export async function checkRabbitMq(receiving: Connection, publishing: Connection): Promise<ServerReport> {
  const session = await receiving.session();
  const read = await timed(() => session.ping());
  return read.status === 'ok' ? { read, write: await probeWrite(await publishing.session()) } : { read };
}

async function probeWrite(session: Session): Promise<ProbeResult> {
  try {
    const first = await timePublish(session);
    // The first publish opens the channel, and can pass before an alarm blocks the connection.
    return first.status === 'ok' ? await timePublish(session) : first;
  } catch (error) {
    if (replyCodeOf(error) !== ACCESS_REFUSED) throw error;
    return { status: 'skipped', reason: 'this account may not publish (ACCESS_REFUSED)' };
  }
}

async function timePublish(session: Session): Promise<ProbeResult> {
  if (session.alarm === null) {
    const result = await timed(() => publish(session));
    if (session.alarm === null) return result;
  }
  return {
    status: 'rejecting',
    message: `blocks pushes and retries because of an alarm (${session.alarm})`,
    mend: 'free memory or disk space on the node that `rabbitmq-diagnostics alarms` names',
  };
}

async function publish({ direct, settings }: Session): Promise<void> {
  const result = await direct.publish({
    exchange: '',
    routingKey: NO_QUEUE,
    content: Buffer.from('probe'),
    confirmBy: Infinity,
    properties: {
      ...publishProperties(NO_QUEUE, { headers: {}, contentType: 'text/plain' }),
      mandatory: false,
    },
  });
  if (result.status === 'confirmed') return;
  throw 'cause' in result ? result.cause : new DeadlineExceeded(settings.confirmTimeoutMs);
}
