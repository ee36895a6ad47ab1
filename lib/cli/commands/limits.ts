import * as v from 'valibot';
import { type Queue, QueueAdmin } from '../../api/index.js';
import { canListQueues, hasGroups } from '../../contract/index.js';
import { Limits } from '../../features/limits/index.js';
import { integer, must } from '../../internal/options.js';
import { rateIn } from '../../internal/typed-times.js';
import { usageError } from '../../module/configuration/flags.js';
import { COUNT } from '../../module/configuration/option.js';
import { readEach } from '../../queue/index.js';
import { command, type CommandContext } from '../command.js';
import { formatLimits, LARGEST_GROUPS } from '../limit-report.js';
import { CONNECTION, queuesOption, REQUIRED, required } from '../options.js';
import { countQueues, listQueues, warnOfEmptyQueues } from '../queue-counts.js';
import { explainEmpty } from '../unsearched.js';

const NONE = 'none';

const CONCURRENCY = {
  ...COUNT,
  schema: must(
    'a positive integer, or none',
    v.custom<number | typeof NONE>((value) => value === NONE || v.is(integer(1), value)),
  ),
  defaultText: 'unchanged',
};

const RATE = {
  schema: must(
    'a rate such as 100/s, 5/10s, 600/m, 50/h or 1000/d, or none',
    v.custom<string>((text) => text === NONE || rateIn(text) !== undefined),
  ),
  takes: 'rate',
  defaultText: 'unchanged',
};

const BURST = { ...COUNT, defaultText: 'none, so that no period exceeds the rate' };

/** `prefix` begins the names of the three flags. */
function limitsIn(prefix: string, concurrency?: number | typeof NONE, text?: string, burst?: number) {
  const rate = rateIn(text);
  if (burst !== undefined && rate === undefined)
    throw usageError(`${prefix}burst needs a rate in ${prefix}rate.`);
  return {
    concurrency: concurrency === NONE ? null : concurrency,
    rate: text === NONE ? null : rate && { ...rate, burst },
  };
}

export const showCommand = command({
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues that have jobs, recent failures or an entry in `limits`'),
    groups: {
      ...COUNT,
      flag: 'groups',
      summary: 'How many of the largest groups to list.',
      default: LARGEST_GROUPS,
    },
  },
  async run({ queues, groups }, context) {
    const queue = await open(context);
    const { backend, settings } = queue.connection;
    // Without its state store, a broker would seem to have no limits.
    if (!hasGroups(backend)) queue.connection.state('limits show');
    if (queues !== undefined) return show(queue, queues, context, groups);
    const listed = Object.keys(settings.limits);
    const used = canListQueues(backend) || listed.length === 0 ? await listQueues(queue) : [];
    return show(queue, [...new Set([...listed, ...used])].sort(), context, groups);
  },
});

export const setCommand = command({
  details: [
    'The override survives restarts and deploys, until `limits reset`. The value none lifts a limit.',
  ],
  options: {
    connection: CONNECTION,
    queues: queuesOption(REQUIRED),
    concurrency: {
      ...CONCURRENCY,
      flag: 'concurrency',
      summary: 'How many jobs may run at a time, or none.',
    },
    rate: { ...RATE, flag: 'rate', summary: 'How often jobs may start, such as 100/s or 5/10m, or none.' },
    burst: { ...BURST, flag: 'burst', summary: 'How many jobs may start at once under --rate.' },
    groupConcurrency: {
      ...CONCURRENCY,
      flag: 'group-concurrency',
      summary: 'Like --concurrency, for each group.',
    },
    groupRate: { ...RATE, flag: 'group-rate', summary: 'Like --rate, for each group.' },
    groupBurst: { ...BURST, flag: 'group-burst', summary: 'Like --burst, for each group.' },
  },
  async run({ queues, concurrency, rate, burst, groupConcurrency, groupRate, groupBurst }, context) {
    const names = required('queue', queues);
    const override = {
      ...limitsIn('--', concurrency, rate, burst),
      perGroup: limitsIn('--group-', groupConcurrency, groupRate, groupBurst),
    };
    if ((concurrency ?? rate ?? groupConcurrency ?? groupRate) === undefined)
      throw usageError('Set --concurrency, --rate, --group-concurrency or --group-rate.');
    return change(names, context, (limits, name) => limits.set(name, override));
  },
});

export const resetCommand = command({
  options: { connection: CONNECTION, queues: queuesOption(REQUIRED) },
  run: ({ queues }, context) =>
    change(required('queue', queues), context, (limits, name) => limits.reset(name)),
});

async function open({ connections }: CommandContext): Promise<Queue> {
  const queue = await connections.openJobs();
  if (!hasGroups(queue.connection.backend)) await connections.openStateStore(queue.connection);
  return queue;
}

async function change(
  names: readonly string[],
  context: CommandContext,
  apply: (limits: Limits, name: string) => Promise<void>,
): Promise<0> {
  const queue = await open(context);
  for (const [index, name] of names.entries()) {
    await apply(queue.connection.feature(Limits), name).catch((error: unknown) => {
      if (index > 0)
        context.terminal.note(`Only these queues were changed: ${names.slice(0, index).join(', ')}.`);
      throw error;
    });
  }
  await context.connections.tryStateStore(queue);
  await warnOfEmptyQueues(queue, await countQueues(queue, names).catch(() => []), context.terminal);
  return show(queue, names, context, LARGEST_GROUPS);
}

async function show(
  queue: Queue,
  names: readonly string[],
  context: CommandContext,
  groups: number,
): Promise<0> {
  const { terminal } = context;
  const admin = new QueueAdmin(queue);
  const queues = await readEach(queue.connection, names, async (name) => {
    const interventions = await queue.connection.feature(Limits).interventions(name);
    return { queue: name, ...(await admin.limits(name, { groups })), interventions };
  });
  if (queues.length === 0) explainEmpty(context, 'limits');
  terminal.printJson({ connection: queue.name, queues });
  terminal.print(
    queues.map((each) => formatLimits(each.queue, each, each.interventions)).join('\n\n') ||
      'No queue has jobs. Name a queue with --queue.',
  );
  return 0;
}
