// Runs a block of documented commands in the tutorial's application, on a new database.
import { readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import { Queue as BullQueue } from 'bullmq';
import { Redis } from 'ioredis';
import { root } from '../../run.mjs';
import { withServers } from '../servers.mjs';
import { readerEnvironment, withValues } from './project.mjs';
import { createSubject } from './shop-data.mjs';
import { Terminal } from './terminal.mjs';

/** The commands that run until they are stopped, each with the output that shows that it works. */
const LONG_RUNNING = [
  [/dist\/worker(?!.* --(once|stop-when-empty|help))/, /worker\.started/],
  [/kinetis-queue dashboard(?!.* --help)/, /http:\/\/127\.0\.0\.1/],
  [/kinetis-queue stats(?!.* --rounds).* --watch/, /\bready\b/],
];

const USES_BULLMQ = /kinetis-queue (import|export) bullmq/;

/** Changes a file, and returns a function that restores it. */
async function change(path, edit) {
  const before = await readFile(path, 'utf8');
  await writeFile(path, edit(before));
  return () => writeFile(path, before);
}

/** Adds the manual's second connection, `ledger`, to the compiled application. Returns the functions that undo it. */
async function addLedger(project, url) {
  await migrateSqlQueue({ url }, { tablePrefix: 'ledger_' });
  const ledger = "ledger: sql({ url: process.env.DATABASE_URL, tablePrefix: 'ledger_', monitoring: true })";
  return [
    await change(join(project, 'dist/queue.config.js'), (code) =>
      code.replace('default:', `${ledger}, default:`),
    ),
    await change(join(project, 'dist/app.module.js'), (code) =>
      code.replace("['default']", "['default', 'ledger']"),
    ),
  ];
}

/** Gives the application BullMQ's packages and one waiting BullMQ job. Returns the functions that undo it. */
async function addBullmq(project, { REDIS_URL, QUEUE_PREFIX }) {
  const connection = new Redis(REDIS_URL);
  const queue = new BullQueue('mail', { connection, prefix: `${QUEUE_PREFIX}:bull` });
  try {
    await queue.add('welcome', { email: 'ada@example.com' });
  } finally {
    await queue.close();
    connection.disconnect();
  }
  const packages = ['node_modules/bullmq', 'node_modules/ioredis'];
  for (const path of packages) await symlink(join(root, path), join(project, path));
  return packages.map((path) => () => rm(join(project, path)));
}

/** Replaces the servers and ports of a line, so that it reaches only what this test has set up. */
function localized(line, { DB_URL, REDIS_URL, QUEUE_PREFIX }) {
  const urls = { postgres: DB_URL, postgresql: DB_URL, redis: REDIS_URL };
  const local = line.replaceAll(/port=\d+/g, 'port=0').replaceAll(/(\w+):\/\/[^\s'"]+/g, (url, scheme) => {
    if (!(scheme in urls)) throw new Error(`No test server can replace ${url}`);
    return urls[scheme];
  });
  if (USES_BULLMQ.test(local)) return `${local.replace(/ --prefix=\S+/, '')} --prefix=${QUEUE_PREFIX}:bull`;
  return local.replace(/kinetis-queue dashboard(?!.* --port)/, '$& --port=0');
}

async function runCommand(command, { variables, exitCode }, project, servers) {
  const id = await createSubject(command, servers.DB_URL);
  const [, started] = LONG_RUNNING.find(([pattern]) => pattern.test(command)) ?? [];
  // A shell or npx would not pass SIGTERM on.
  const typed = started ? `exec env ${command.replace('npx ', 'node_modules/.bin/')}` : command;
  const script = [...variables, typed.replaceAll('<id>', id)].map((line) => localized(line, servers));
  const env = { ...readerEnvironment(), OWNER_URL: servers.DB_URL };
  if (/--url=redis/i.test(command)) env.QUEUE_PREFIX = servers.QUEUE_PREFIX;
  const terminal = new Terminal(script.join('\n'), { cwd: project, env });
  try {
    if (started) {
      await terminal.until('it to start', (output) => started.test(output));
      terminal.terminate();
    }
    await terminal.expectExit(exitCode);
  } finally {
    await terminal.kill();
  }
}

/** Runs the block's commands in order, and throws at the first that ends with an unexpected exit code. */
export function runBlock(block, project) {
  return withServers(['postgres', 'redis'], async ([postgres, redis]) => {
    const servers = { ...postgres.env, ...redis.env };
    const text = block.commands.join('\n');
    const undos = [
      await change(join(project, '.env'), (env) => withValues(env, { DATABASE_URL: servers.DB_URL })),
    ];
    try {
      await migrateSqlQueue({ url: servers.DB_URL });
      if (/\bledger\b/.test(text)) undos.push(...(await addLedger(project, servers.DB_URL)));
      if (USES_BULLMQ.test(text)) undos.push(...(await addBullmq(project, servers)));
      for (const command of block.commands) {
        await runCommand(command, block, project, servers).catch((error) => {
          throw new Error(`${command}: ${error.message}`, { cause: error });
        });
      }
    } finally {
      for (const undo of undos) await undo();
    }
  });
}
