import { QueueAdmin } from '../../api/index.js';
import { FINISHED_STATES } from '../../features/tracking/index.js';
import { oneOf } from '../../internal/options.js';
import { withoutUndefined } from '../../queue/index.js';
import { assertForced, command } from '../command.js';
import {
  CONNECTION,
  describeAge,
  FORCE,
  olderThanOption,
  queuesOption,
  REQUIRED,
  required,
} from '../options.js';
import { formatJobs } from '../terminal.js';
import { explainEmpty } from '../unsearched.js';

export const historyClearCommand = command({
  details: ['Failed jobs can still be retried afterwards. To delete them, use `failed flush`.'],
  options: {
    connection: CONNECTION,
    queues: queuesOption(REQUIRED),
    state: {
      schema: oneOf(...FINISHED_STATES),
      flag: 'state',
      takes: 'state',
      summary: 'Delete only the succeeded, the failed or the cancelled jobs.',
      defaultText: 'all three',
    },
    olderThan: olderThanOption('finished'),
    force: FORCE,
  },
  async run({ queues, state, olderThan, force }, context) {
    const { terminal, connections, stop } = context;
    const names = required('queue', queues);
    const queue = await connections.open('`history clear`');
    const { history } = new QueueAdmin(queue);
    const counted: string[] = [];
    for (const name of names) {
      const counts = await history.counts(name);
      const total = FINISHED_STATES.reduce((sum, each) => sum + counts[each], 0);
      if (total === 0) terminal.note(`warning: The queue "${name}" has no history. Check its name.`);
      counted.push(`${formatJobs(state === undefined ? total : counts[state], state)} from "${name}"`);
    }
    const aged = olderThan ? `the jobs${describeAge('finished', olderThan)}, out of ` : '';
    assertForced(force, `the history of ${aged}${counted.join(', ')}`);
    const cleared: { queue: string; removed: number }[] = [];
    for (const name of names) {
      if (stop.aborted) break;
      const removed = await history.clear(
        withoutUndefined({ queue: name, state, olderThanSeconds: olderThan?.seconds }),
      );
      cleared.push({ queue: name, removed });
      terminal.print(`"${name}": deleted the history of ${formatJobs(removed, state)}`);
    }
    if (cleared.every(({ removed }) => removed === 0))
      explainEmpty(context, 'history', { queues, states: state, olderThan });
    terminal.printJson({ connection: queue.name, cleared });
    if (cleared.length === names.length) return 0;
    terminal.noteInterrupted(names.slice(0, cleared.length));
    return 1;
  },
});
