import { QueueAdmin, QueueSchedules } from '../../api/index.js';
import { RedisConnection } from '../../backends/redis/connection.js';
import { redisLocation } from '../../backends/redis/location.js';
import { REDIS_URL } from '../../backends/redis/redis-url.js';
import type { RedisBackend } from '../../backends/redis/redis.backend.js';
import { redisSettings } from '../../backends/redis/redis.options.js';
import { QueueBinding } from '../../bullmq/connection/queue-binding.js';
import { queueNameOf } from '../../bullmq/jobs/stored-job.js';
import { hasStateStore, isName } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { checkOption, listOf, SECRET, SWITCH, TEXT } from '../../module/configuration/option.js';
import type { QueueClient } from '../../module/connect-queue.js';
import { QueueExport } from '../bullmq/export/queue-export.js';
import { QueueImport } from '../bullmq/import/queue-import.js';
import { Source } from '../bullmq/import/source.js';
import { isBullmqReplaced } from '../bullmq/installed-bullmq.js';
import { TransferTally } from '../bullmq/transfer-tally.js';
import { type Command, command, type CommandContext } from '../command.js';
import { formatLocation } from '../locations.js';
import { CONNECTION, queuesOption, REQUIRED, required } from '../options.js';
import { printTallies } from '../transfer.js';

const DIRECTIONS = {
  import: { Transfer: QueueImport, flag: 'from', theirs: 'source', ours: 'destination' },
  export: { Transfer: QueueExport, flag: 'to', theirs: 'destination', ours: 'source' },
} as const;

const SERVER = {
  ...SECRET,
  summary: "BullMQ's Redis server, as a URL or as the name of a Redis connection.",
  defaultText: 'the server of --connection',
};

const REPLACED_NOTE =
  'The installed package "bullmq" is a shim or an alias of @kinetis/nestjs-queue. The import works without BullMQ, ' +
  'but you need the real package to run or retry any jobs that stay there.';

export const importCommand = transferCommand('import');
export const exportCommand = transferCommand('export');

function transferCommand(direction: keyof typeof DIRECTIONS): Command {
  const { Transfer, flag, theirs, ours } = DIRECTIONS[direction];
  return command({
    details: [
      'Jobs keep their id, data, options, due time, attempts, priority and order. Locked jobs, failed jobs and',
      'unfinished flows stay where they are. Stop the workers of both libraries first. Each job is stored before',
      `it is removed from its source, so an interrupted ${direction} loses no jobs. Run it again to continue.`,
      'The jobs of a killed worker are moved once their locks have expired.',
    ],
    options: {
      queues: { ...queuesOption(REQUIRED), ...listOf(/./, 'names of BullMQ queues') },
      server: { ...SERVER, flag, takes: theirs },
      prefix: { ...TEXT, flag: 'prefix', takes: 'prefix', summary: "BullMQ's key prefix.", default: 'bull' },
      connection: { ...CONNECTION, summary: `The ${ours} connection.` },
      dryRun: { ...SWITCH, flag: 'dry-run', summary: 'Report what would happen, and change nothing.' },
    },
    async run({ queues, server, prefix, dryRun }, context) {
      const names = required('queue', queues);
      const client = await openClient(`${direction} bullmq`, context);
      const { name: connection, backend } = client.queue.connection;
      const redis = await openRedis(flag, server ?? connection, context);
      context.terminal.note(`Using BullMQ: ${formatLocation(redisLocation(await redis.client(), prefix))}`);
      if (direction === 'import' && (await isBullmqReplaced())) context.terminal.note(REPLACED_NOTE);
      const transfers = names.map((name) => {
        const binding = new QueueBinding(client, queueNameOf(name, prefix));
        const tally = new TransferTally(direction, name, binding.queue);
        return new Transfer(tally, new Source(redis, prefix, name), binding, dryRun, context);
      });
      try {
        for (const each of transfers) await each.check();
        await backend.connect();
        if (direction === 'import') await client.queue.connection.eviction.checkBackend();
        for (const each of transfers) await each.run();
      } finally {
        if (!isName(server ?? connection)) await redis.close();
        const tallies = transfers.filter((each) => each.hasStarted).map((each) => each.tally);
        if (tallies.some(({ total }) => total === 0))
          context.terminal.addUnsearched([
            `Only the named queues with the prefix "${prefix}" were searched, without their completed jobs.`,
          ]);
        if (tallies.length > 0) printTallies(context, { connection, dryRun }, tallies);
      }
      if (dryRun) context.terminal.print('This was a dry run. Nothing was changed.');
      return transfers.every(({ tally }) => tally.isComplete) ? 0 : 1;
    },
  });
}

/** Like the BullMQ classes, it uses the connection's own state store unless another is set. It has no workers. */
async function openClient(neededBy: string, { connections }: CommandContext): Promise<QueueClient> {
  const queue = await connections.open();
  const { connection } = queue;
  if (!connection.hasStateStore && hasStateStore(connection.backend)) connection.useStateStore(connection);
  connection.state(neededBy);
  return { queue, admin: new QueueAdmin(queue), schedules: new QueueSchedules(queue) } as QueueClient;
}

/** A connection can describe what a URL cannot: a cluster, sentinels or a private certificate authority. */
async function openRedis(flag: string, server: string, context: CommandContext): Promise<RedisConnection> {
  if (!isName(server)) {
    const settings = redisSettings({
      url: checkOption({ ...SERVER, schema: REDIS_URL }, `--${flag}`, server),
    });
    for (const warning of settings.warnings) context.terminal.note(`warning: ${warning}`);
    return new RedisConnection(settings);
  }
  const { backend } = (await context.connections.openJobs(server)).connection;
  if ('redisConnection' in backend) return (backend as RedisBackend).redisConnection();
  throw usageError(
    `The connection "${server}" is not on Redis. Name BullMQ's server with --${flag}=redis://host:6379.`,
  );
}
