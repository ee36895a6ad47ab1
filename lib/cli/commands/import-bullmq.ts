import type { Queue } from '../../api/index.js';
import type { RedisBackend } from '../../backends/redis/redis.backend.js';
import { hasStateStore, isName } from '../../contract/index.js';
import { usageError } from '../../module/configuration/flags.js';
import { checkOption, listOf, SECRET, SWITCH, TEXT } from '../../module/configuration/option.js';
import { RedisConnection } from '../../backends/redis/connection.js';
import { REDIS_URL } from '../../backends/redis/redis-url.js';
import { type RedisSettings, redisSettings } from '../../backends/redis/redis.options.js';
import { command, type CommandContext } from '../command.js';
import { QueueImport } from '../import/queue-import.js';
import { Source } from '../import/source.js';
import { CONNECTION, queuesOption, REQUIRED, required } from '../options.js';

const FROM = {
  ...SECRET,
  flag: 'from',
  takes: 'source',
  summary: "BullMQ's Redis server, as a URL or as the name of a Redis connection.",
  defaultText: 'the server of --connection',
};

export const importBullmqCommand = command({
  name: 'import bullmq',
  summary: 'Moves waiting jobs and job schedulers from BullMQ 5 or 6.',
  details: [
    'Jobs keep their id, data, options, due time, attempts, priority and order. Active jobs, failed jobs and',
    'unfinished flows stay in BullMQ. Stop the workers of both libraries first. Each job is stored before it',
    'is removed from BullMQ, so an interrupted import loses no jobs. Run it again to continue.',
  ],
  options: {
    queues: { ...queuesOption(REQUIRED), ...listOf(/./, 'names of BullMQ queues') },
    from: FROM,
    prefix: { ...TEXT, flag: 'prefix', takes: 'prefix', summary: "BullMQ's key prefix.", default: 'bull' },
    connection: { ...CONNECTION, summary: 'The destination connection.' },
    dryRun: { ...SWITCH, flag: 'dry-run', summary: 'Report what would happen, and change nothing.' },
  },
  async run({ queues, from, prefix, dryRun }, context) {
    const { terminal, stop } = context;
    const names = required('queue', queues);
    const queue = await openDestination(context);
    const settings = await settingsOf(from ?? queue.name, context);
    const redis = new RedisConnection(settings, undefined, (text) => terminal.note(`warning: ${text}`));
    const imports = names.map(
      (name) => new QueueImport(new Source(redis, settings.isCluster, prefix, name), queue, dryRun, context),
    );
    try {
      for (const each of imports) await each.check();
      await queue.connection.backend.connect();
      for (const each of imports) await each.run();
    } finally {
      await redis.close();
      const tallies = imports.filter((each) => each.hasStarted).map((each) => each.tally);
      if (tallies.length > 0) terminal.printJson({ connection: queue.name, dryRun, queues: tallies });
      for (const tally of tallies) terminal.print(tally.toString());
    }
    if (dryRun) terminal.print('This was a dry run. Nothing was changed.');
    if (stop.aborted) terminal.note('Interrupted by a signal. Run the command again to continue.');
    return imports.every(({ tally }) => tally.isComplete) ? 0 : 1;
  },
});

/** Like the BullMQ classes, it uses the connection's own state store unless another is set. */
async function openDestination({ connections }: CommandContext): Promise<Queue> {
  const queue = await connections.open();
  const { connection } = queue;
  if (!connection.hasStateStore && hasStateStore(connection.backend)) connection.useStateStore(connection);
  connection.state('import bullmq');
  return queue;
}

/** A connection can describe what a URL cannot: a cluster, sentinels or a private certificate authority. */
async function settingsOf(from: string, { connections, terminal }: CommandContext): Promise<RedisSettings> {
  if (!isName(from)) {
    const settings = redisSettings({ url: checkOption({ ...FROM, schema: REDIS_URL }, '--from', from) });
    for (const warning of settings.warnings) terminal.note(`warning: ${warning}`);
    return settings;
  }
  const { backend } = (await connections.openJobs(from)).connection;
  if ('redisSettings' in backend) return (backend as RedisBackend).redisSettings();
  throw usageError(
    `The connection "${from}" is not on Redis. Name BullMQ's server with --from=redis://host:6379.`,
  );
}
