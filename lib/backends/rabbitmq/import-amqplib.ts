import { QueueUnavailableException } from '../../contract/index.js';
import { importPeer, type Peer } from '../../internal/peer.js';

export type AmqpLib = Pick<typeof import('amqplib'), 'connect'>;

const AMQPLIB: Peer = {
  name: 'amqplib',
  supported: '^0.10 || ^1 || ^2',
  neededBy: 'rabbitmq()',
  Exception: QueueUnavailableException,
};

/** Loads amqplib. Throws `QueueUnavailableException` if it is missing or unsupported. */
export function importAmqpLib(): Promise<AmqpLib> {
  return importPeer(AMQPLIB, () => import('amqplib'));
}
