import { expect } from 'vitest';
import documented from '../../docs/deploying/ecosystem.config.cjs';
import { waitFor } from '../support/eventually.js';
import { Isolated, Plain } from './app/jobs.mjs';
import { type App, pathOf, test, WORKER } from './support/app.js';

/** With these variables, PM2 keeps its files in the test's folder and contacts no server. */
function startPm2(app: App, program: string, args: string[], env = {}) {
  return app.start(process.execPath, [pathOf(`node_modules/pm2/bin/${program}`), ...args], {
    PM2_HOME: `${app.folder}/pm2`,
    PM2_DISABLE_VERSION_CHECK: 'true',
    PM2_DISCRETE_MODE: 'true',
    PM2_NO_INTERACTION: 'true',
    ...env,
  });
}

async function pm2(app: App, ...args: string[]) {
  expect(await startPm2(app, 'pm2', args).exitCode).toBe(0);
}

function startUnderPm2(app: App, mode: string, options = {}) {
  const worker = {
    ...documented.apps[0],
    instances: 1,
    script: WORKER,
    args: ['--concurrency=2'],
    exec_mode: mode,
    out_file: 'out.log',
    error_file: 'error.log',
    merge_logs: true,
    ...options,
  };
  app.write('apps.json', JSON.stringify({ apps: [worker] }));
  return pm2(app, 'start', 'apps.json');
}

/** Two children each write half of a long line before either writes the rest. */
async function expectWholeLines(app: App, logs: (() => string)[]) {
  const length = 40_000;
  const ids = await Promise.all(
    ['<', '>'].map((sign) => app.push(Isolated, 'print', { half: sign.repeat(length / 2) })),
  );
  await app.waitForNotes('half-printed', 2);
  app.proceed();

  for (const id of ids) expect(await app.outcome(id)).toMatchObject({ state: 'succeeded', runs: 1 });
  // A long run of one sign is replaced by its length, which keeps a failure readable.
  const shorten = (line: string) => line.replaceAll(/<+|>+/g, (run) => `${run.length}${run[0]}`);
  const printed = (log: string) => log.split('\n').filter((line) => /<<<|>>>/.test(line));
  for (const log of logs) {
    await expect.poll(() => printed(log()).map(shorten).sort()).toEqual([`${length}<`, `${length}>`]);
  }
}

/** The requeue that follows the shutdown timeout must not be mistaken for that of a stopped program. */
async function expectRequeued(app: App, ids: string[]) {
  for (const id of ids) {
    await waitFor('the end of the attempt', async () => (await app.details(id)).state !== 'running', 20_000);
    expect(await app.details(id)).toMatchObject({ state: 'waiting' });
  }
}

/** The jobs have one attempt, and a redelivery after a crash would count as a second. */
async function expectSuccessInFirstAttempt(app: App, ids: string[], runs: number) {
  for (const id of ids)
    expect(await app.outcome(id)).toMatchObject({ state: 'succeeded', attempts: 1, runs });
}

/** Runs a program in a plain job and in an isolated job. After `proceed()`, a new run of either job succeeds. */
async function startProgramJobs(app: App, program: string) {
  const ids = await Promise.all([Plain, Isolated].map((Job) => app.push(Job, 'runProgram', { program })));
  await app.waitForNotes('program-started', 2);
  return ids;
}

test.for(['cluster', 'fork'])(
  'in the %s mode of PM2, isolated jobs run and log whole lines',
  async (mode, { app }) => {
    await startUnderPm2(app, mode);

    await expectWholeLines(app, [() => app.read('out.log'), () => app.read('error.log')]);
  },
);

test.for([
  { how: 'no flags', flags: [], env: { QUEUE_CONCURRENCY: '2' } },
  { how: 'flags for the worker', flags: ['--', '--concurrency=2'], env: {} },
])('under pm2-runtime with $how, isolated jobs run and log whole lines', async ({ flags, env }, { app }) => {
  const { output } = startPm2(app, 'pm2-runtime', ['start', WORKER, '-i', '1', ...flags], env);

  await expectWholeLines(app, [() => output.stdout, () => output.stderr]);
});

test.for([
  { mode: 'cluster', program: 'ffmpeg' },
  { mode: 'fork', program: 'ffmpeg' },
  { mode: 'cluster', program: 'puppeteer' },
  { mode: 'fork', program: 'playwright' },
])('pm2 stop in $mode mode requeues the jobs that run $program', async ({ mode, program }, { app }) => {
  await startUnderPm2(app, mode);
  const ids = await startProgramJobs(app, program);

  await Promise.all([pm2(app, 'stop', 'worker'), expectRequeued(app, ids)]);

  expect(app.notes('worker-exited')).toMatchObject([{ code: 0 }]);
  app.proceed();
  await pm2(app, 'start', 'worker');
  await expectSuccessInFirstAttempt(app, ids, 2);
});

test.for(['cluster', 'fork'])(
  'pm2 stop with shutdown_with_message in %s mode lets the running jobs finish',
  async (mode, { app }) => {
    await startUnderPm2(app, mode, { shutdown_with_message: true });
    const ids = await Promise.all([Plain, Isolated].map((Job) => app.push(Job, 'wait')));
    await app.waitForNotes('started', 2);

    const stopping = pm2(app, 'stop', 'worker');
    await expect.poll(() => app.read('out.log'), { timeout: 20_000 }).toContain('worker.draining');
    app.proceed();
    await stopping;

    expect(app.notes('worker-exited')).toMatchObject([{ code: 0 }]);
    await expectSuccessInFirstAttempt(app, ids, 1);
  },
);

test.for([
  { mode: 'cluster', program: 'ffmpeg' },
  { mode: 'fork', program: 'puppeteer' },
])(
  'after pm2 reload in $mode mode, the new worker finishes the jobs that ran $program',
  async ({ mode, program }, { app }) => {
    await startUnderPm2(app, mode);
    const ids = await startProgramJobs(app, program);
    app.proceed();

    await pm2(app, 'reload', 'worker');

    await expectSuccessInFirstAttempt(app, ids, 2);
  },
);

// Heroku sends SIGTERM to every process of a dyno. npm passes it on, so after `exec` the worker gets it twice.
test.for([
  { command: 'node', program: 'ffmpeg' },
  { command: 'exec node', program: 'ffmpeg' },
  { command: 'exec node', program: 'python' },
  { command: 'exec node', program: 'puppeteer' },
  { command: 'exec node', program: 'playwright' },
])(
  'SIGTERM to every process under npm ($command) requeues only the jobs that run $program',
  async ({ command, program }, { app }) => {
    app.write(
      'package.json',
      JSON.stringify({ scripts: { worker: `${command} "${WORKER}" --concurrency=4` } }),
    );
    app.start('npm', ['run', 'worker'], { npm_config_update_notifier: 'false' });
    const withProgram = await startProgramJobs(app, program);
    const withoutProgram = await Promise.all([Plain, Isolated].map((Job) => app.push(Job, 'wait')));
    await app.waitForNotes('started', 4);

    app.processes.signalAll('SIGTERM');

    await expectRequeued(app, withProgram);
    app.proceed();
    expect(await app.waitForNotes('worker-exited')).toMatchObject([{ code: 0 }]);
    app.startWorker();
    await expectSuccessInFirstAttempt(app, withoutProgram, 1);
    await expectSuccessInFirstAttempt(app, withProgram, 2);
  },
);
