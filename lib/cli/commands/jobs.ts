import { command } from '../command.js';
import { CONNECTION, IDS, required } from '../options.js';
import { formatFields } from '../terminal.js';

const options = { connection: CONNECTION, ids: IDS };

const UNKNOWN_JOB = 'no such job. It was not tracked on this connection, or its retention has ended.';

export const jobShowCommand = command({
  name: 'job show',
  summary: 'Shows the state, progress and result of tracked jobs by id.',
  details: ['Job arguments are not shown, and the worker has redacted sensitive values in everything else.'],
  options,
  async run({ ids }, { terminal, connections }) {
    const wanted = required('id', ids);
    const queue = await connections.open('`job show`');
    const jobs: object[] = [];
    for (const id of wanted) {
      const status = await queue.job(id).status();
      if (status === null) terminal.note(`${id}: ${UNKNOWN_JOB}`);
      else jobs.push({ ...status, result: status.result ?? null });
    }
    terminal.printJson({ connection: queue.name, jobs });
    for (const job of jobs) terminal.print(`${formatFields(job)}\n`);
    return jobs.length === wanted.length ? 0 : 1;
  },
});

export const jobCancelCommand = command({
  name: 'job cancel',
  summary: 'Cancels tracked jobs by id.',
  details: ['A waiting job never runs. The signal of a running job aborts, and the job is not retried.'],
  options,
  async run({ ids }, { terminal, connections }) {
    const wanted = required('id', ids);
    const queue = await connections.open('`job cancel`');
    const jobs: { id: string; state: string | null }[] = [];
    for (const id of wanted) {
      const job = queue.job(id);
      const state = (await job.cancel()) ? 'cancelled' : ((await job.status())?.state ?? null);
      jobs.push({ id, state });
      if (state === 'cancelled') terminal.print(`${id}: cancelled`);
      else
        terminal.note(`${id}: ${state === null ? UNKNOWN_JOB : `not cancelled, because it has ${state}.`}`);
    }
    terminal.printJson({ connection: queue.name, jobs });
    return jobs.every(({ state }) => state === 'cancelled') ? 0 : 1;
  },
});
