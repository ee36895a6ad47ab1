import { diagnose, type Queue, QueueSchedules, type Schedule, whyFailing } from '../../api/index.js';
import { ok, problem, warning } from '../../contract/findings.js';
import {
  canDiagnose,
  canListQueues,
  type Finding,
  type QueueBackend,
  QueueException,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { Monitoring } from '../../features/monitoring/index.js';
import { timingWarnings } from '../../features/schedules/index.js';
import { SECONDS } from '../../module/configuration/option.js';
import type { QueueConnection } from '../../queue/index.js';
import { command, type CommandContext, type ExitCode, exitCodeOf } from '../command.js';
import { CONNECTION, queuesOption } from '../options.js';
import { listQueues, warnOfSimilarQueues } from '../queue-counts.js';
import { formatAge, formatTable, shellWord, type Terminal } from '../terminal.js';
import { checkBatches } from './batches.js';
import { checkBullmq } from './doctor-bullmq.js';
import { checkOutbox } from './doctor-outbox.js';
import { checkSteps, checkUndos } from './steps.js';

const MAX_SCHEDULES = 1_000;

export const doctorCommand = command({
  name: 'doctor',
  summary: 'Finds problems that can block or lose jobs, and suggests fixes.',
  details: [
    'It changes nothing. It exits with code 1 if it finds a problem, 69 if the server is unreachable, and 0',
    'if there are only warnings.',
  ],
  options: {
    connection: CONNECTION,
    queues: queuesOption('all queues that have jobs'),
    waitedSeconds: {
      ...SECONDS,
      flag: 'waited',
      summary: 'Check queues whose oldest ready job has waited at least this many seconds.',
      default: 60,
    },
    observeSeconds: {
      ...SECONDS,
      flag: 'observe',
      summary: 'How many seconds to wait for a worker to fetch a job.',
      default: 2,
    },
  },
  async run({ queues, waitedSeconds, observeSeconds }, { terminal, connections }) {
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    const queue = await connections.openJobs(undefined, warn);
    const { backend, name } = queue.connection;
    // A server that holds state needs more tables and permissions. The next check reports an invalid store.
    await connections.linkUsersOf(queue.connection, warn).catch(() => undefined);
    const server = await checkServer(backend, queues ?? []);
    const store = await checkStateStore(queue.connection, connections, warn, server);
    // The diagnosis may repeat a warning, and then it also has a fix.
    const isNew = (text: string): boolean => !server.findings.some(({ message }) => text.includes(message));
    const findings = [
      ok('connection', `"${name}" uses ${backend.driver}, configured by ${connections.origin()}`),
      ...server.findings,
      ...store.findings,
      ...warnings.filter(isNew).map((text) => warning('server', text)),
    ];
    const add = async (topic: string, checking: Promise<Finding[]>) =>
      findings.push(...(await checking.catch((error: unknown) => [errorFinding(topic, error)])));
    if (server.exitCode === 0) {
      await add('queues', checkQueues(queue, queues, terminal, waitedSeconds, observeSeconds));
      await add('bullmq', checkBullmq(queue, queues));
      if (queue.connection.hasStateStore && store.exitCode === 0) {
        await add('schedules', checkSchedules(queue, waitedSeconds));
        await add('batches', checkBatches(queue, waitedSeconds));
        await add('steps', checkSteps(queue, queues, waitedSeconds));
        await add('steps', checkUndos(queue, queues));
      }
    }
    try {
      const outbox = await connections.openOutbox(queue.connection, () => undefined);
      if (outbox !== null) findings.push(...(await checkOutbox(outbox, name, waitedSeconds, observeSeconds)));
    } catch (error) {
      findings.push({ ...errorFinding('outbox', error), topic: 'outbox' });
    }
    terminal.printJson({ connection: name, findings });
    terminal.print(formatTable(findings.flatMap(rowsOf)));
    return server.exitCode || store.exitCode || (findings.some(({ level }) => level === 'problem') ? 1 : 0);
  },
});

interface Check {
  readonly findings: readonly Finding[];
  readonly exitCode: ExitCode;
}

function rowsOf({ level, topic, message, mend }: Finding): string[][] {
  return [[level, topic, message], ...(mend === null ? [] : [['', '', `fix: ${mend}`]])];
}

/** Turns an expected error, such as a missing permission, into a finding. Any other error is thrown. */
function errorFinding(topic: string, error: unknown): Finding {
  if (!(error instanceof QueueException)) throw error;
  if (error instanceof SchemaOutdatedException) {
    return problem('schema', error.message.replace(/ Run `?npx [^]*/, ''), 'npx kinetis-queue migrate');
  }
  return problem(topic, error.message, `see ${error.code} in docs/reference/errors.md`);
}

async function checkServer(backend: QueueBackend, queues: readonly string[]): Promise<Check> {
  try {
    const start = performance.now();
    await backend.connect();
    const responded = ok('server', `responded in ${Math.round(performance.now() - start)} ms`);
    const diagnosis = canDiagnose(backend) ? await backend.diagnose(queues) : [];
    const coversServer = diagnosis.some(({ topic }) => topic === 'server');
    return { findings: coversServer ? diagnosis : [responded, ...diagnosis], exitCode: 0 };
  } catch (error) {
    // For this command, an outdated schema is a finding and not a usage error.
    const exitCode = error instanceof SchemaOutdatedException ? 1 : exitCodeOf(error);
    return { findings: [errorFinding('server', error)], exitCode };
  }
}

/** Checks that the state store is valid, reachable and migrated. Another server is also checked for its own problems. */
async function checkStateStore(
  connection: QueueConnection,
  connections: CommandContext['connections'],
  warn: (message: string) => void,
  server: Check,
): Promise<Check> {
  const topic = 'state store';
  try {
    const holder = await connections.openStateStore(connection, warn);
    if (holder === null || (holder === connection && server.exitCode !== 0))
      return { findings: [], exitCode: 0 };
    await connection.state('doctor').store.connect();
    const { backend, description } = holder;
    const diagnosis = holder !== connection && canDiagnose(backend) ? await backend.diagnose([]) : [];
    const problems = diagnosis.filter(({ level }) => level !== 'ok').map((each) => ({ ...each, topic }));
    return { findings: [ok(topic, `is ready on ${description}`), ...problems], exitCode: 0 };
  } catch (error) {
    const found = { ...errorFinding(topic, error), topic };
    if (error instanceof SchemaOutdatedException) {
      return {
        findings: [{ ...found, mend: `${found.mend} --connection=${connection.stateStoreName}` }],
        exitCode: 1,
      };
    }
    return { findings: [found], exitCode: exitCodeOf(error) === 69 ? 69 : 1 };
  }
}

/** Finds queues that are paused, or whose jobs no worker fetches. */
async function checkQueues(
  queue: Queue,
  names: readonly string[] | undefined,
  terminal: Terminal,
  waitedSeconds: number,
  observeSeconds: number,
): Promise<Finding[]> {
  const { backend } = queue.connection;
  if (!canListQueues(backend))
    names ??= await queue.connection
      .feature(Monitoring)
      .queues()
      .catch(() => []);
  if (names?.length === 0) {
    const message = `no queue was checked, because the ${backend.driver} backend cannot list its queues`;
    return [warning('queues', message, 'name them, as in --queue=mail,default')];
  }
  await warnOfSimilarQueues(queue, names, terminal);
  const queues = names ?? (await listQueues(queue));
  const findings = await diagnose(queue.connection, { queues, waitedSeconds, observeSeconds });
  if (findings.length > 0) return findings;
  return [
    ok('queues', queues.length === 0 ? 'no queue has jobs' : `no queue is stuck (${queues.length} checked)`),
  ];
}

/** Finds schedules that cannot fire, or that no worker fires. The latter may have been deleted from the code on purpose. */
async function checkSchedules(queue: Queue, waitedSeconds: number): Promise<Finding[]> {
  const { schedules, cursor } = await new QueueSchedules(queue).list({ limit: MAX_SCHEDULES });
  const findings = schedules.flatMap((schedule) => scheduleFindings(schedule, waitedSeconds));
  if (findings.length > 0 || schedules.length === 0) return findings;
  const checked = `${cursor === null ? '' : 'the first '}${schedules.length} checked`;
  return [ok('schedules', `no schedule is failing or overdue (${checked})`)];
}

function scheduleFindings(schedule: Schedule, waitedSeconds: number): Finding[] {
  const { name, error, nextRunAt } = schedule;
  const topic = `schedule ${name}`;
  if (error !== null) return [problem(topic, error, 'see Failures in docs/guides/schedules.md')];
  const warnings = timingWarnings(schedule).map((text) => warning(topic, text));
  const failing = whyFailing(schedule);
  if (failing !== null) {
    const level = failing.count > 1 ? problem : warning;
    warnings.unshift(
      level(topic, failing.message, `to see why, run npx kinetis-queue job show --id=${failing.id}`),
    );
  }
  const lateSeconds = nextRunAt === null ? 0 : (Date.now() - nextRunAt.getTime()) / 1_000;
  if (lateSeconds < waitedSeconds) return warnings;
  const message = `was due ${formatAge(lateSeconds)} ago, and no worker has fired it`;
  const fix = `start a worker that has it, or run npx kinetis-queue schedules remove --name=${shellWord(name)}`;
  return [warning(topic, message, fix), ...warnings];
}
