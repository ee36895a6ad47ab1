import { checkOutbox, checkWrites, findingsOf, type HealthFinding } from '../../api/index.js';
import { ok, problem, warning } from '../../contract/findings.js';
import {
  canDiagnose,
  type Finding,
  type QueueBackend,
  QueueException,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { SECONDS } from '../../module/configuration/option.js';
import type { QueueConnection } from '../../queue/index.js';
import { command, type CommandContext, type ExitCode, exitCodeOf } from '../command.js';
import { checkOtherTables } from '../locations.js';
import { CONNECTION, queuesOption } from '../options.js';
import { warnOfSimilarQueues } from '../queue-counts.js';
import { formatTable } from '../terminal.js';
import { checkBullmq } from './doctor-bullmq.js';

const MIGRATE = 'npx kinetis-queue migrate';

export const doctorCommand = command({
  name: 'doctor',
  summary: 'Finds problems that can block or lose jobs, and suggests fixes.',
  details: [
    'It changes nothing. It exits with code 1 if it finds a problem, 69 if the server is unreachable, and 0',
    'if there are only warnings.',
  ],
  options: {
    connection: CONNECTION,
    queues: queuesOption('all known queues'),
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
    // An unreachable server would only time out once more.
    const isReachable = server.exitCode !== 69 && store.exitCode !== 69;
    const otherTables = isReachable ? await otherTablesOf(connections.used) : [];
    // The diagnosis may repeat a warning, and then it also has a fix.
    const isNew = (text: string): boolean => !server.findings.some(({ message }) => text.includes(message));
    const findings: Shown[] = [
      ok('connection', `"${name}" uses ${backend.driver}, configured by ${connections.origin()}`),
      ...otherTables,
      ...[...server.findings, ...store.findings].map((finding) => withCaution(finding, otherTables)),
      ...warnings.filter(isNew).map((text) => warning('server', text)),
    ];
    const add = async (topic: string, checking: Promise<Finding[]>) =>
      findings.push(...(await checking.catch((error: unknown) => [errorFinding(topic, error)])));
    const { connection } = queue;
    await add(
      'outbox',
      connections.openOutbox(connection, () => undefined).then(() => []),
    );
    if (server.exitCode === 0) {
      await warnOfSimilarQueues(queue, queues, terminal);
      await add('bullmq', checkBullmq(queue, queues));
      const found = await findingsOf(connection, { queues, waitedSeconds, observeSeconds });
      // An outage of the state store is listed already.
      findings.push(...found.filter(({ detail }) => !detail || store.exitCode === 0).map(withDetail));
    } else await add('outbox', checkOutbox({ connection, waitedSeconds, observeSeconds }));
    terminal.printJson({ connection: name, findings });
    terminal.print(formatTable(findings.flatMap(rowsOf)));
    return server.exitCode || store.exitCode || (findings.some(({ level }) => level === 'problem') ? 1 : 0);
  },
});

interface Check {
  readonly findings: readonly Finding[];
  readonly exitCode: ExitCode;
}

type Shown = Finding & Partial<HealthFinding>;

function withDetail({ detail, ...finding }: HealthFinding): Shown {
  return { ...finding, message: detail ?? finding.message };
}

function rowsOf({ level, topic, message, mend, example, link }: Shown): string[][] {
  const more = Object.entries({ error: example?.error, fix: mend, jobs: link?.command });
  return [
    [level, topic, message],
    ...more.flatMap(([name, text]) => (text ? [['', '', `${name}: ${text}`]] : [])),
  ];
}

/** Turns an expected error, such as a missing permission, into a finding. Any other error is thrown. */
function errorFinding(topic: string, error: unknown): Finding {
  if (!(error instanceof QueueException)) throw error;
  if (error instanceof SchemaOutdatedException) {
    return problem('schema', error.message.replace(/ Run `?npx [^]*/, ''), MIGRATE);
  }
  return problem(topic, error.message, `see ${error.code} in docs/reference/errors.md`);
}

async function otherTablesOf(connections: readonly QueueConnection[]): Promise<Finding[]> {
  const findings = await Promise.all(connections.map(checkOtherTables));
  return findings.filter((finding) => finding !== null);
}

/** A migration in the wrong schema would make the problem look solved. */
function withCaution(finding: Finding, otherTables: readonly Finding[]): Finding {
  const mayBeWrongPlace = otherTables.some(({ level }) => level === 'warning');
  if (!mayBeWrongPlace || !finding.mend?.startsWith(MIGRATE)) return finding;
  return { ...finding, mend: `only if the other tables are not your application's, run ${finding.mend}` };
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
    const diagnosis =
      holder !== connection && canDiagnose(backend)
        ? [...(await backend.diagnose([])), ...(await checkWrites({ connection: holder }))]
        : [];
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
