import { type ExplainedNode, explainNodes, QueueAdmin } from '../../api/index.js';
import { BATCH_STATES, type BatchStatus } from '../../features/batches/batch-record.js';
import { COUNTS as MEMBER_STATES, type FailedMember } from '../../features/batches/index.js';
import { oneOf } from '../../internal/options.js';
import { TEXT } from '../../module/configuration/option.js';
import { command, type CommandContext, CommandRefusedException } from '../command.js';
import { CONNECTION, pageOptions, REQUIRED, required } from '../options.js';
import {
  formatCount,
  formatErrorLine,
  formatFields,
  formatFirst,
  formatJobs,
  formatTable,
  UNKNOWN,
} from '../terminal.js';
import { explainEmpty } from '../unsearched.js';

const COUNTS = ['total', ...MEMBER_STATES] as const;
const MAX_ERROR_WIDTH = 80;
const MAX_NAMED_DEPENDENCIES = 5;

const options = {
  connection: CONNECTION,
  id: { ...TEXT, flag: 'id', takes: 'id', summary: 'The id of the batch or flow.', defaultText: REQUIRED },
};

export const listCommand = command({
  options: {
    connection: CONNECTION,
    state: {
      schema: oneOf(...BATCH_STATES),
      flag: 'state',
      takes: 'state',
      summary: `One of ${BATCH_STATES.join(', ')}.`,
      default: 'running' as const,
    },
    ...pageOptions('batches'),
  },
  async run({ state, limit, cursor }, context) {
    const { terminal, connections } = context;
    const queue = await connections.open('`batch`');
    const { batches } = new QueueAdmin(queue);
    const page = await batches.list({ state, limit, cursor });
    const counts = await batches.counts();
    if (page.batches.length === 0) explainEmpty(context, 'batches', { states: state, cursor });
    terminal.printJson({ connection: queue.name, ...page, counts });
    const rows = [['id', 'name', 'kind', 'state', ...COUNTS, 'created at'], ...page.batches.map(rowOf)];
    terminal.printTable(rows, `no ${state} batches`, COUNTS);
    if (terminal.isJson) return 0;
    const others = BATCH_STATES.filter((other) => other !== state && counts[other] > 0);
    const hints = others.map((other) => `${formatCount(counts[other])} with --state=${other}`);
    if (hints.length > 0) terminal.note(`Other batches: ${hints.join(', ')}`);
    terminal.noteNextPage(page.cursor);
    return 0;
  },
});

function rowOf(batch: BatchStatus): string[] {
  const { id, name, kind, state, reason, sealed, createdAt } = batch;
  const detail = state === 'failed' ? reason : state === 'running' && !sealed ? 'open' : null;
  const counts = COUNTS.map((count) => formatCount(batch[count]));
  return [
    id,
    name ?? UNKNOWN,
    kind,
    detail ? `${state} (${detail})` : state,
    ...counts,
    createdAt.toISOString(),
  ];
}

export const showCommand = command({
  details: ['Job arguments are not shown, and the worker has redacted sensitive values in the errors.'],
  options: {
    ...options,
    ...pageOptions('members and of failed members'),
    state: {
      schema: oneOf(...MEMBER_STATES),
      flag: 'state',
      takes: 'state',
      summary: `List only these members: ${MEMBER_STATES.join(', ')}.`,
      defaultText: 'all',
    },
    nodesCursor: {
      ...TEXT,
      flag: 'nodes-cursor',
      takes: 'cursor',
      summary: 'Continue the list of all members. --cursor continues that of the failed ones.',
      defaultText: 'the first page',
    },
  },
  async run({ id, state, limit, nodesCursor, cursor: failedCursor }, context) {
    const { terminal } = context;
    const { connection, queue, batch, status } = await find(id, context);
    const { members, cursor } = await batch.failed({ limit, cursor: failedCursor });
    const page = await new QueueAdmin(queue).batches.nodes(batch.id, { state, limit, cursor: nodesCursor });
    const { nodes = [], cursor: next = null } = page ?? {};
    if (nodes.length === 0) explainEmpty(context, 'batches', { states: state, cursor: nodesCursor });
    terminal.printJson({
      connection,
      batch: status,
      failedMembers: members,
      cursor,
      nodes,
      nodesCursor: next,
    });
    terminal.print(formatFields(status));
    const titles = ['member', 'job', 'id', 'queue', 'state', 'detail'];
    if (nodes.length > 0)
      terminal.print(
        `\n${formatTable([titles, ...(await explainNodes(queue.connection, nodes)).map(nodeRowOf)])}`,
      );
    if (next !== null && !terminal.isJson) terminal.note(`More members: --nodes-cursor=${next}`);
    const rows = [['failed member', 'job', 'queue', 'attempts', 'error'], ...members.map(memberRowOf)];
    if (members.length > 0) terminal.print(`\n${formatTable(rows, ['attempts'])}`);
    terminal.noteNextPage(cursor);
    return 0;
  },
});

function nodeRowOf({ name, job, id, queue, state, waitsFor, error, why }: ExplainedNode): string[] {
  const names = formatFirst(waitsFor, MAX_NAMED_DEPENDENCIES);
  const detail = error
    ? formatErrorLine(error.name, error.message, MAX_ERROR_WIDTH)
    : (why ?? (names && `waits for ${names}`));
  return [name, job ?? UNKNOWN, id ?? UNKNOWN, queue ?? UNKNOWN, state, detail];
}

function memberRowOf({ id, name, node, queue, attempts, error }: FailedMember): string[] {
  const shown = formatErrorLine(error.name, error.message, MAX_ERROR_WIDTH);
  return [id, node === null ? name : `${name} (${node})`, queue, formatCount(attempts), shown];
}

export const cancelCommand = command({
  details: ['Waiting members do not run, the signals of running ones abort, and onFinish is pushed.'],
  options,
  async run({ id }, context) {
    const { connection, batch, status: before } = await find(id, context);
    await batch.cancel();
    const status = (await batch.status()) ?? before;
    if (status.state !== 'cancelled') {
      throw new CommandRefusedException(
        `The ${status.kind} was not cancelled, because it has ${status.state} and all its members have ended.`,
      );
    }
    context.terminal.print(`${batch.id}: cancelled`);
    context.terminal.printJson({ connection, batch: status });
    return 0;
  },
});

export const retryCommand = command({
  details: [
    'The members get fresh attempts, and the deadline restarts. A flow continues with the jobs that it skipped.',
  ],
  options,
  async run({ id }, context) {
    const { connection, batch, status } = await find(id, context);
    if (status.state === 'cancelled')
      throw new CommandRefusedException(
        `The ${status.kind} was cancelled, so it cannot be retried. Create a new one.`,
      );
    const retried = await batch.retry();
    if (retried === 0)
      context.terminal.addUnsearched([
        'Only members that have failed permanently are retried. `batch show` lists the others.',
      ]);
    context.terminal.print(`${batch.id}: retried ${formatJobs(retried)}`);
    context.terminal.printJson({ connection, id: batch.id, retried });
    return 0;
  },
});

export const removeCommand = command({
  details: ['Its results and its copies of jobs are deleted too, so it can no longer be retried.'],
  options,
  async run({ id }, context) {
    const { connection, batch, status } = await find(id, context);
    if (status.state === 'running')
      throw new CommandRefusedException(`The ${status.kind} is still running. Run \`batch cancel\` first.`);
    await batch.remove();
    context.terminal.print(`${batch.id}: removed`);
    context.terminal.printJson({ connection, id: batch.id, removed: true });
    return 0;
  },
});

/** Rejects the command if there is no such batch. */
async function find(flag: string | undefined, context: CommandContext) {
  const { connections } = context;
  const id = required('id', flag);
  const queue = await connections.open('`batch`');
  const batch = queue.batch(id);
  const status = await batch.status();
  if (status !== null) return { connection: queue.name, queue, batch, status };
  explainEmpty(context, 'batches');
  throw new CommandRefusedException(
    `The connection "${queue.name}" has no batch or flow with this id, or its retention has ended. Run \`batch list\` ` +
      'to see the ids.',
  );
}
