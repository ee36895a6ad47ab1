import {
  blocksChecks,
  type CheckedServer,
  checkInbox,
  checkOutbox,
  checkServers,
  findingsOf,
  type HealthFinding,
  unchecked,
} from '../../api/index.js';
import { ok, problem, warning } from '../../contract/findings.js';
import {
  canDiagnose,
  type Finding,
  type QueueBackend,
  QueueException,
  SchemaOutdatedException,
} from '../../contract/index.js';
import { DeadlineExceeded, within } from '../../internal/deadline.js';
import { SECONDS, SWITCH } from '../../module/configuration/option.js';
import type { QueueConnection } from '../../queue/index.js';
import { command, type CommandContext, type ExitCode, exitCodeOf } from '../command.js';
import { checkOtherTables } from '../locations.js';
import { CONNECTION, queuesOption } from '../options.js';
import { warnOfSimilarQueues } from '../queue-counts.js';
import { formatTable } from '../terminal.js';
import { checkBullmq } from './doctor-bullmq.js';
import { checkEncryption, ownEncryption } from './doctor-encryption.js';

const MIGRATE = 'npx kinetis-queue migrate';
/** How long each check of the setup may take. */
const TIMEOUT_MS = 30_000;

export const doctorCommand = command({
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
    fullScan: {
      ...SWITCH,
      flag: 'full-scan',
      summary: 'Read all stored jobs and records to find the encryption keys that they need.',
    },
  },
  async run({ queues, waitedSeconds, observeSeconds, fullScan }, { terminal, connections, stop }) {
    const warnings: string[] = [];
    const warn = (message: string): void => void warnings.push(message);
    const queue = await connections.openJobs(undefined, warn);
    const { connection } = queue;
    const { backend, name } = connection;
    const findings: Shown[] = [
      ok('connection', `"${name}" uses ${backend.driver}, configured by ${connections.origin()}`),
      ownEncryption(connection),
    ];
    const add = async (topic: string, checking: Promise<Finding[]>) =>
      findings.push(...(await orFinding(topic, checking, observeSeconds)));
    // A server that holds state needs more permissions. A later check reports an invalid store.
    await connections.linkUsersOf(connection, warn).catch(() => undefined);
    if (connection.stateStoreName !== null)
      await connections.openStateStore(connection, warn).catch(() => undefined);
    await add(
      'outbox',
      connections.openOutbox(connection, () => undefined).then(() => []),
    );

    const servers = await probeServers(connection, queues?.[0], warnings);
    const probed = servers.flatMap((server) => server.findings);
    const skipped = skippedSetup(servers);
    const setup = skipped ?? (await checkSetup(connection, connections, queues ?? [], warn));
    // The diagnosis may repeat a warning, and then it also has a fix.
    const isNew = (text: string): boolean => !setup.findings.some(({ message }) => text.includes(message));
    findings.push(
      ...probeFindings(servers, setup),
      ...setup.findings.filter((finding) => !namesSameTransaction(finding, probed)),
      ...warnings.filter(isNew).map((text) => warning('server', text)),
    );

    if (setup.failed.includes('server')) {
      await add('outbox', checkOutbox({ connection, waitedSeconds, observeSeconds }));
      if (connection.settings.outbox !== undefined)
        await add('inbox', checkInbox({ connection, named: queues, waitedSeconds }));
    } else {
      if (!blocksChecks(servers)) {
        // The setup would have looked for a state store that is not configured. Its table may be the locked one.
        if (skipped && !servers.some(({ report }) => report?.lock?.isOnTable))
          await add(
            'state store',
            connections.tryStateStore(queue).then(() => []),
          );
        await add(
          'queues',
          warnOfSimilarQueues(queue, queues, terminal).then(() => []),
        );
        await add('bullmq', checkBullmq(queue, queues));
        // It would wait for a locked table. A full scan has no time limit, so each of its requests has one.
        if (!skipped)
          findings.push(
            ...(await checkEncryption(connection, { queues: queues ?? [], isFull: fullScan, stop })),
          );
      }
      const found = await findingsOf(connection, { queues, waitedSeconds, observeSeconds }, { servers });
      // An outage of the state store is listed already.
      const isListed = (finding: HealthFinding): boolean =>
        probed.includes(finding) || (setup.failed.includes('state store') && finding.detail !== undefined);
      findings.push(...found.filter((finding) => !isListed(finding)).map(withDetail));
    }
    terminal.printJson({ connection: name, findings });
    terminal.print(formatTable(findings.flatMap(rowsOf)));
    return setup.exitCode || (findings.some(({ level }) => level === 'problem') ? 1 : 0);
  },
});

interface Check {
  readonly findings: readonly Finding[];
  readonly exitCode: ExitCode;
}

interface Setup extends Check {
  /** The servers that could not be used at all. */
  readonly failed: readonly CheckedServer['topic'][];
}

type Shown = Finding & Partial<HealthFinding>;

/** A backend may also log why it rejects the probe, as RabbitMQ does for an alarm. That is removed from `warnings`. */
async function probeServers(
  connection: QueueConnection,
  queue: string | undefined,
  warnings: string[],
): Promise<CheckedServer[]> {
  const earlier = warnings.length;
  const servers = await checkServers(connection, queue);
  if (servers.some(({ report }) => report?.write?.status === 'rejecting')) warnings.splice(earlier);
  return servers;
}

/** The setup has the whole error of a server that it could not use. A backend's own line replaces the times. */
function probeFindings(servers: readonly CheckedServer[], { failed, findings }: Setup): Shown[] {
  const coversServer = findings.some(({ topic }) => topic === 'server');
  return servers
    .flatMap((server) =>
      server.findings.filter(({ cause }) => cause === 'slow-server' || !failed.includes(server.topic)),
    )
    .filter(({ topic, cause }) => !(coversServer && topic === 'server' && cause === 'checked'))
    .map(withDetail);
}

/** The setup names each transaction that holds back vacuum, and the probe has its own finding for an old or blocking one. */
function namesSameTransaction({ message }: Finding, probed: readonly HealthFinding[]): boolean {
  const pidIn = (text: string): string | undefined => /\bpid (\d+)/.exec(text)?.[1];
  const pid = pidIn(message);
  return pid !== undefined && probed.some((each) => each.level !== 'ok' && pidIn(each.message) === pid);
}

/** The checks of the setup would wait for the same lock, or the same silent server, as the probe. */
function skippedSetup(servers: readonly CheckedServer[]): Setup | null {
  const reports = servers.flatMap(({ topic, report }) => (topic !== 'outbox database' && report) || []);
  const isTableLocked = reports.some(({ write, lock }) => write?.status === 'locked' || lock?.isOnTable);
  if (!blocksChecks(servers) && !isTableLocked) return null;
  return {
    findings: [ok('settings', 'and permissions were not checked, because that would wait for the server')],
    exitCode: reports.some(({ read }) => read.status === 'timeout') ? 69 : 0,
    failed: [],
  };
}

/** Checks the tables, the permissions and the settings. */
async function checkSetup(
  connection: QueueConnection,
  connections: CommandContext['connections'],
  queues: readonly string[],
  warn: (message: string) => void,
): Promise<Setup> {
  const server = await checkBackend(connection.backend, queues);
  const store = await checkStateStore(connection, connections, warn, server);
  // An unreachable server would only time out once more.
  const isReachable = server.exitCode !== 69 && store.exitCode !== 69;
  const otherTables = isReachable ? await otherTablesOf(connections.used) : [];
  const cautioned = [...server.findings, ...store.findings].map((finding) =>
    withCaution(finding, otherTables),
  );
  const failed: CheckedServer['topic'][] = [];
  if (server.exitCode !== 0) failed.push('server');
  if (store.exitCode !== 0) failed.push('state store');
  return { findings: [...otherTables, ...cautioned], exitCode: server.exitCode || store.exitCode, failed };
}

function orFinding(topic: string, checking: Promise<Finding[]>, extraSeconds: number): Promise<Finding[]> {
  return within(TIMEOUT_MS + extraSeconds * 1_000, checking).catch((error: unknown) => [
    errorFinding(topic, error),
  ]);
}

function withDetail({ detail, ...finding }: HealthFinding): Shown {
  return { ...finding, message: detail ? `${finding.message} ${detail}` : finding.message };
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
  if (error instanceof DeadlineExceeded) return unchecked(topic, 'could not be checked', error);
  if (!(error instanceof QueueException)) throw error;
  if (error instanceof SchemaOutdatedException) {
    return problem('schema', error.message.replace(/ Run `?npx [^]*/, ''), MIGRATE);
  }
  return problem(topic, error.message, `see ${error.code} in docs/reference/errors.md`);
}

function exitCodeFor(error: unknown): ExitCode {
  return error instanceof DeadlineExceeded ? 69 : exitCodeOf(error);
}

async function otherTablesOf(connections: readonly QueueConnection[]): Promise<Finding[]> {
  const failed = (error: unknown): Shown | null =>
    // A SQLite file that does not exist has no tables.
    error instanceof SchemaOutdatedException
      ? null
      : withDetail({ ...unchecked('other tables', 'could not be checked', error), level: 'warning' });
  const findings = await Promise.all(
    connections.map((each) => within(TIMEOUT_MS, checkOtherTables(each)).catch(failed)),
  );
  return findings.filter((finding) => finding !== null);
}

/** A migration in the wrong schema would make the problem look solved. */
function withCaution(finding: Finding, otherTables: readonly Shown[]): Finding {
  const mayBeWrongPlace = otherTables.some(
    ({ level, cause }) => level === 'warning' && cause !== 'unchecked',
  );
  if (!mayBeWrongPlace || !finding.mend?.startsWith(MIGRATE)) return finding;
  return {
    ...finding,
    mend: `first check whether the other tables belong to your application. If they do not, run ${finding.mend}`,
  };
}

async function checkBackend(backend: QueueBackend, queues: readonly string[]): Promise<Check> {
  try {
    await within(TIMEOUT_MS, backend.connect());
    const diagnosis = canDiagnose(backend) ? await within(TIMEOUT_MS, backend.diagnose(queues)) : [];
    return { findings: diagnosis, exitCode: 0 };
  } catch (error) {
    // For this command, an outdated schema is a finding and not a usage error.
    const exitCode = error instanceof SchemaOutdatedException ? 1 : exitCodeFor(error);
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
    const holder = await within(TIMEOUT_MS, connections.openStateStore(connection, warn));
    if (holder === null || (holder === connection && server.exitCode !== 0))
      return { findings: [], exitCode: 0 };
    await within(TIMEOUT_MS, connection.state('doctor').store.connect());
    const { backend, description } = holder;
    const diagnosis =
      holder !== connection && canDiagnose(backend) ? await within(TIMEOUT_MS, backend.diagnose([])) : [];
    const problems = diagnosis.filter(({ level }) => level !== 'ok').map((each) => ({ ...each, topic }));
    // The probe has a line for a store on another connection.
    return {
      findings: holder === connection ? [ok(topic, `is ready on ${description}`)] : problems,
      exitCode: 0,
    };
  } catch (error) {
    const found = { ...errorFinding(topic, error), topic };
    if (error instanceof SchemaOutdatedException) {
      return {
        findings: [{ ...found, mend: `${found.mend} --connection=${connection.stateStoreName}` }],
        exitCode: 1,
      };
    }
    return { findings: [found], exitCode: exitCodeFor(error) === 69 ? 69 : 1 };
  }
}
