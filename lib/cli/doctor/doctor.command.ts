import { option } from '../../module/configuration/option.js';
import { command } from '../command.js';
import { CONNECTION_OPTION, queuesOption, SECONDS } from '../options.js';
import { findingLines } from './finding-lines.js';
import { lookAtQueues } from './look-at-queues.js';
import { lookAtServer } from './look-at-server.js';

const DEFAULT_WAITED_SECONDS = 60;
const DEFAULT_OBSERVE_SECONDS = 2;

export const doctorCommand = command({
  name: 'doctor',
  summary: 'Finds problems that can block or lose jobs, and suggests fixes.',
  remarks: [
    'It changes nothing. It exits with code 1 if it finds a problem, 69 if the server is unreachable, and 0',
    'if there are only warnings.',
  ],
  options: {
    ...CONNECTION_OPTION,
    queues: queuesOption('all queues that have jobs'),
    waitedSeconds: option({
      ...SECONDS,
      flag: 'waited',
      summary: 'Check queues whose oldest ready job has waited at least this many seconds.',
      otherwise: String(DEFAULT_WAITED_SECONDS),
    }),
    observeSeconds: option({
      ...SECONDS,
      flag: 'observe',
      summary: 'How many seconds to wait for a worker to fetch a job.',
      otherwise: String(DEFAULT_OBSERVE_SECONDS),
    }),
  },
  async run({ connection, queues, waitedSeconds, observeSeconds }, run) {
    const said: string[] = [];
    const queue = await run.open(connection, (message) => said.push(message));
    const server = await lookAtServer(queue, queues ?? [], run.connections.origin(), said);
    const findings = [...server.findings];
    if (server.exitCode === 0) {
      findings.push(
        ...(await lookAtQueues(queue, queues, run, {
          waitedSeconds: waitedSeconds ?? DEFAULT_WAITED_SECONDS,
          observeSeconds: observeSeconds ?? DEFAULT_OBSERVE_SECONDS,
        })),
      );
    }
    if (run.json) run.terminal.printJson({ connection: queue.name, findings });
    else run.terminal.print(findingLines(findings));
    if (server.exitCode !== 0) return server.exitCode;
    return findings.some(({ level }) => level === 'problem') ? 1 : 0;
  },
});
