import { expect, onTestFinished, test, vi } from 'vitest';
import { COMMANDS } from '../../lib/cli/command-list.js';
import { encodeBody, keepsFailedJobs, type NewJob, type QueueBackend } from '../../lib/contract/index.js';
import { waitFor } from '../support/eventually.js';
import { freePorts } from '../support/network/free-port.mjs';
import { newJob } from '../support/backends/jobs.js';
import { commandLine } from './support/command-line.js';
import { BROKERS } from './support/brokers.js';
import { sqliteStore, type Store } from './support/sqlite-store.js';
import { STORES } from './support/stores.js';

/** Distinct jobs, which are the same in each run. */
function reportJob(n: number): NewJob {
  const id = n.toString(16).padStart(32, '0');
  const pushedAt = '2026-01-02T03:04:05.678Z';
  const args = { month: '2026-02', apiKey: 'not-shown' };
  const body = encodeBody({
    id,
    pushedAt,
    class: 'BuildReport',
    args,
    maxAttempts: 3,
    metadata: {},
    chain: [],
  });
  return { ...newJob({ queue: 'reports' }), id, body };
}

/** Given up on, where the backend keeps such jobs; a broker hands a job out when it has it. */
async function giveUp(backend: QueueBackend, ...jobs: readonly NewJob[]): Promise<void> {
  if (!keepsFailedJobs(backend)) return;
  const failure = {
    cause: 'exhausted',
    error: 'Error',
    message: 'the warehouse did not answer',
    stack: null,
  } as const;
  for (const job of jobs) {
    await backend.store([job]);
    const receipt = await waitFor('the job', async () => (await backend.reserve(['reports'], 1))[0]?.receipt);
    await backend.settle([{ operation: 'fail', receipt, failure }]);
  }
}

const COUNTED = '--queue=imports,mail,reports';
const [SECOND, THIRD] = [reportJob(2).id, reportJob(3).id];

test.each([...STORES, ...BROKERS])(
  'every command does its work on %s, or exits with 1 if it cannot',
  async (name, open) => {
    const store = await open();
    const { backend } = store;
    const env = { ...(await sqliteStore('ledger')).env, ...store.env, QUEUE_CONNECTIONS: 'default,ledger' };
    const isBroker = name === 'rabbitmq' || name === 'sqs';
    const isSqs = name === 'sqs';
    await giveUp(backend, reportJob(1), reportJob(2), reportJob(3));
    await backend.store([newJob(), newJob(), newJob({ delaySeconds: 600 }), newJob({ queue: 'imports' })]);
    await waitFor('the jobs to be counted', async () => (await backend.count('imports')).ready === 1);

    const lines: string[] = [];
    const run = async (line: string, code: number, json?: object): Promise<void> => {
      lines.push(line);
      const { out, locations, ...result } = await commandLine([...line.split(' '), '--json'], { env });
      expect({ ...result, json: out === '' ? undefined : JSON.parse(out) }, line).toMatchObject({
        code,
        json,
      });
      if (code === 0) expect(locations[0], line).toMatch(/(:\d+|\.sqlite).* prefix /);
    };
    const runUnless = (isRefused: boolean, line: string, code: number, json?: object): Promise<void> =>
      isRefused ? run(line, 1) : run(line, code, json);

    const total = {
      ready: 3,
      delayed: 1,
      reserved: name === 'rabbitmq' ? null : 0,
      failed: isSqs ? null : 3,
    };
    await (isBroker ? run('stats', 64) : run('stats', 0, { total }));
    await run(`stats ${COUNTED}`, 0, { total });
    const watched = await commandLine(['stats', COUNTED, '--watch', '--rounds=2', '--interval=0.01'], {
      env,
    });
    expect(watched.code).toBe(0);
    expect(watched.out).toMatch(/^mail +2 +1 /m);
    expect(watched.out).not.toMatch(/null|undefined|NaN/);

    await runUnless(isBroker, 'pause --queue=imports', 0, { paused: ['imports'] });
    // The queue is paused, or else it has no worker and a broker does not know the age of its jobs.
    const finding = expect.objectContaining({ topic: 'queue imports', level: 'warning' });
    await run(`doctor ${COUNTED} --waited=3600 --observe=0.01`, 0, {
      findings: expect.arrayContaining([finding]),
    });
    await runUnless(isBroker, 'resume --queue=imports', 0, { resumed: ['imports'] });

    const ids = isBroker ? [reportJob(1).id, SECOND, THIRD] : [THIRD, SECOND, reportJob(1).id];
    const jobs = ids.map((id) => ({ id, class: 'BuildReport', attempts: 1, cause: 'exhausted' }));
    await (name === 'rabbitmq' ? run('failed list', 64) : runUnless(isSqs, 'failed list', 0, { jobs }));
    const failed = (line: string, code: number, json?: object) =>
      runUnless(isSqs, `failed ${line} --queue=reports`, code, json);
    await failed('list', 0, { jobs });
    await failed('summary', 0, { groups: [{ count: 3 }] });
    await failed(`show --id=${SECOND}`, 0, {
      jobs: [{ id: SECOND, argumentBytes: { month: 9, apiKey: 11 } }],
    });
    await failed(`retry --id=${SECOND}`, 0, { jobs: [{ id: SECOND, outcome: 'retried' }] });
    await failed(`forget --id=${THIRD}`, 0, { jobs: [{ id: THIRD, forgotten: true }] });
    await failed('forget --id=none', 1, { jobs: [{ id: 'none', forgotten: false }] });
    await failed('retry --all', 0, { retried: 1, duplicates: 0 });
    await giveUp(backend, reportJob(4));
    await failed('flush', 1);
    await failed('flush --older-than=1h --force', 0, { flushed: 0 });
    await failed('flush --force', 0, { flushed: 1 });

    await run('demand --queue=imports', 0, { total: 1 });
    await run('clear --queue=imports', 1);
    const none = { cleared: [{ queue: 'imports', removed: 0 }] };
    await runUnless(isSqs, 'clear --queue=imports --state=delayed --force', 0, none);
    await runUnless(isBroker, 'clear --queue=imports --older-than=1h --force', 0, none);
    await runUnless(isSqs, 'clear --queue=imports --force', 0, {
      cleared: [{ queue: 'imports', removed: 1 }],
    });
    // A broker cannot list its delayed jobs, so they stay.
    const delayed = isBroker ? 0 : 1;
    await run('move --from=default --to=ledger --queue=mail', 0, {
      queues: [{ moved: 2 + delayed, delayed }],
    });
    await run('stats --connection=ledger', 0, { total: { ready: 2, delayed } });
    // The tests in import/ and export/ run these on each backend.
    await run('import bullmq', 64);
    await run('export bullmq', 64);
    const hasNoTables = isBroker || name === 'redis';
    await runUnless(hasNoTables, 'migrate --check', 0, { isCurrent: true });
    await runUnless(hasNoTables, 'migrate', 0, { connection: 'default' });

    for (const action of ['show', 'cancel', 'reschedule --delay=0'])
      await run(`job ${action} --id=${THIRD} --queue=reports`, 1, {});
    await run(`job rerun ${THIRD} --queue=reports`, 1, { jobs: [{ runs: null }] });
    // Without a setting, it cannot know whether the application has a state store.
    await run('job erase --name=BuildReport', isBroker ? 1 : 64);
    await run('job search --text=nowhere --queue=reports', 0, { jobs: [] });

    // A broker keeps its limits in a state store.
    await run('limits show --queue=mail', isBroker ? 64 : 0, isBroker ? undefined : {});
    // The tests of these commands run them with valid flags.
    for (const line of ['limits set', 'limits reset', 'dashboard --port=none']) await run(line, 64);

    // These need a state store. jobs-and-schedules.test.ts and batches.test.ts run them with one.
    for (const line of ['workers', 'metrics clear --queue=mail --force']) await run(line, 64);
    for (const action of ['show', 'pause', 'resume', 'run', 'remove'])
      await run(`schedules ${action} --name=a`, 64);
    await run('schedules list', 64);
    await run('history clear --queue=mail', 64);
    for (const action of ['waiting', 'signal --id=a --name=a', 'owing', 'undo --id=a', 'forget-steps --id=a'])
      await run(`job ${action}`, 64);
    for (const action of ['show --id=a', 'cancel --id=a', 'retry --id=a', 'remove --id=a', 'list'])
      await run(`batch ${action}`, 64);

    expect(COMMANDS.filter((command) => !lines.some((line) => line.startsWith(command.name)))).toEqual([]);
  },
);

/** How each kind of server is described, at a port of this machine. */
const NOT_REACHED: readonly (readonly [name: string, env: (port: number) => Store['env']])[] = [
  ['postgres', (port) => database('postgresql', port)],
  ['mariadb', (port) => database('mariadb', port)],
  ['redis', (port) => ({ QUEUE_CONNECTION: 'redis', REDIS_PORT: String(port) })],
  ['rabbitmq', (port) => ({ QUEUE_CONNECTION: 'rabbitmq', QUEUE_RABBITMQ_URL: `amqp://127.0.0.1:${port}` })],
  [
    'sqs',
    (port) => ({
      QUEUE_CONNECTION: 'sqs',
      QUEUE_SQS_ENDPOINT: `http://127.0.0.1:${port}`,
      QUEUE_SQS_REGION: 'us-east-1',
    }),
  ],
];

function database(driver: string, port: number): Store['env'] {
  return { QUEUE_CONNECTION: 'sql', DB_DRIVER: driver, DB_PORT: String(port), DB_DATABASE: 'shop' };
}

test.each(NOT_REACHED)(
  'commands exit with 69 where the server of %s is unreachable',
  { tags: ['no-server'] },
  async (_, env) => {
    const [port = 0] = await freePorts(1);
    vi.stubEnv('AWS_ACCESS_KEY_ID', 'test');
    vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'test');
    onTestFinished(() => void vi.unstubAllEnvs());
    for (const line of ['stats --queue=mail', 'doctor --queue=mail']) {
      expect((await commandLine(line.split(' '), { env: env(port) })).code).toBe(69);
    }
  },
);
