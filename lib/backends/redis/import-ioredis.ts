import { QueueUnavailableException } from '../../contract/index.js';
import { importPeer, type Peer } from '../../internal/peer.js';

export type IoRedis = Pick<
  typeof import('ioredis'),
  'Redis' | 'Cluster' | 'Command' | 'AbstractConnector' | 'SentinelConnector'
>;

const IOREDIS: Peer = {
  name: 'ioredis',
  supported: '^5.2.5 || ^6',
  neededBy: 'redis()',
  Exception: QueueUnavailableException,
};

/** Loads ioredis. Throws `QueueUnavailableException` if it is missing, unsupported, or lacks something that we rely on. */
export async function importIoRedis(): Promise<IoRedis> {
  const ioredis = await importPeer(IOREDIS, () => import('ioredis'));
  // ioredis exports these, but does not document them. It has no public way to tell whether a command was written.
  const { Command, AbstractConnector, SentinelConnector } = ioredis;
  const needed: Record<string, unknown> = {
    AbstractConnector,
    'Command.toWritable()': Reflect.get(Command?.prototype ?? {}, 'toWritable'),
    'Command.reject()': Command && new Command('ping').reject,
    'SentinelConnector.connectToSentinel()': Reflect.get(
      SentinelConnector?.prototype ?? {},
      'connectToSentinel',
    ),
  };
  const missing = Object.keys(needed).find((name) => typeof needed[name] !== 'function');
  if (missing !== undefined) throw unsupportedIoRedis(missing);
  return ioredis;
}

export function unsupportedIoRedis(part: string): QueueUnavailableException {
  return new QueueUnavailableException(
    `redis(): the installed version of ioredis is not supported, because its ${part} is missing or has changed. ` +
      'Update @kinetis/nestjs-queue, or install a tested version: npm install ioredis@6.0.0',
  );
}
