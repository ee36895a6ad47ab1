import { importIoRedis, plainClient, type RedisClient } from '../../backends/redis/open-client.js';
import type { RedisBackend } from '../../backends/redis/redis.backend.js';
import { unsupported } from '../jobs/job-options.js';
import { warnOnce } from '../names/errors.js';
import { ConnectionClosedError } from '../names/helpers.js';
import type { QueueBinding } from './queue-binding.js';

/** Opens a separate connection, so that a program's commands cannot block those of its jobs. It resolves when that is ready. */
export async function openRedisClient(
  { connection }: QueueBinding,
  keyPrefix: string,
  closed: AbortSignal,
): Promise<RedisClient> {
  const source = (connection.backend as Partial<RedisBackend>).redisSettings?.().source;
  if (!source) throw unsupported(`client on ${connection.driver}`, 'Check the server with getJobCounts().');
  const ioredis = await importIoRedis();
  if (closed.aborted) throw new ConnectionClosedError();
  const client = plainClient(ioredis, source);
  const send = client.sendCommand.bind(client);
  client.sendCommand = (...[command, ...rest]: Parameters<typeof send>) => {
    // Bull Board looks for the flow of every job with HGETALL.
    if (
      command.name !== 'hgetall' &&
      command.args.some((arg) => typeof arg === 'string' && arg.startsWith(keyPrefix))
    )
      warnOnce(
        `A command uses BullMQ's keys ${keyPrefix}*, but the jobs are not there. Use queue.getJobs().`,
      );
    return send(command, ...rest);
  };
  return new Promise((resolve, reject) => {
    let cause: unknown;
    const fail = (): void => reject(new ConnectionClosedError(undefined, cause));
    client.on('error', (error) => (cause = error));
    client.once('ready', () => resolve(client)).once('end', fail);
    closed.addEventListener('abort', () => (client.disconnect(), fail()));
  });
}
