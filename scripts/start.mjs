// npm start: builds the sample application if needed and migrates its SQLite file. Then runs the web application and a
// worker as two processes, until one of them exits or a signal arrives.
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ensureBuilt } from './build.mjs';
import { root, runNode } from './run.mjs';

/** One Ctrl-C reaches this process twice under npm: from the terminal and from npm, which forwards it. */
const SAME_SIGNAL_MS = 500;

/** The sample's exit code for an invalid setting. It has printed the reason already. */
const USAGE = 64;
class UsageError extends Error {}

async function step(what, ...args) {
  const { code, output } = await runNode(args, { capture: true });
  if (code === 0) return;
  process.stderr.write(output);
  throw code === USAGE ? new UsageError() : new Error(`${what} failed.`);
}

/** The web application's exit code when its port is in use. It has printed the reason already. */
const PORT_TAKEN = 98;

/** `wait()` resolves when every child has exited: with 0 after a requested and clean stop, and otherwise with 1. */
class Children {
  #running = new Map();
  #stopping = null;
  #exitCode = 0;

  start(name, args, stdout) {
    if (this.#stopping !== null) return null;
    // With its own process group, the child gets Ctrl-C only once, from this process.
    const detached = process.platform !== 'win32';
    const child = spawn(process.execPath, args, {
      cwd: root,
      detached,
      stdio: ['ignore', stdout, 'inherit'],
    });
    this.#running.set(name, child);
    child.once('error', (error) => process.stderr.write(`${error.message}\n`));
    child.once('close', (code, signal) => this.#ended(name, code, signal));
    return child;
  }

  stop(signal) {
    this.#stopping = signal;
    for (const child of this.#running.values()) child.kill(signal);
  }

  wait() {
    return new Promise((resolve) => (this.allEnded = () => resolve(this.#exitCode)));
  }

  #ended(name, code, signal) {
    this.#running.delete(name);
    const isClean = this.#stopping !== null && (code === 0 || signal === this.#stopping);
    if (!isClean) {
      this.#exitCode = 1;
      if (code !== PORT_TAKEN) process.stderr.write(`${name} exited with ${signal ?? `code ${code}`}.\n`);
      if (this.#stopping === null) this.stop('SIGTERM');
    }
    if (this.#running.size === 0) this.allEnded();
  }
}

/** Forwards the output of the web application, and calls `callback` with its URL. */
function onAddress(web, callback) {
  let text = '';
  let known = false;
  web.stdout.setEncoding('utf8');
  web.stdout.on('data', (chunk) => {
    if (known) return process.stdout.write(chunk);
    text += chunk;
    const [line, address] = /Listening on (http\S+)\n/.exec(text) ?? [];
    if (address === undefined) return undefined;
    known = true;
    callback(address);
    return process.stdout.write(text.replace(line, ''));
  });
}

function forwardSignals(children) {
  let lastMs = -Infinity;
  for (const signal of ['SIGINT', 'SIGTERM']) {
    process.on(signal, () => {
      const nowMs = performance.now();
      if (nowMs - lastMs > SAME_SIGNAL_MS) children.stop(signal);
      lastMs = nowMs;
    });
  }
}

/** A signal to npm stops npm and its shell, but not this process, which would keep the port open. */
function stopWithNpm(children) {
  if (process.env.npm_lifecycle_event === undefined) return;
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    children.stop('SIGTERM');
  }, 500);
  timer.unref();
}

async function main() {
  if (!existsSync(join(root, 'node_modules')))
    throw new Error('The dependencies are not installed. Run npm ci first.');
  await ensureBuilt('sample');
  await step('Migrating the database', 'dist/migrate.js');
  const children = new Children();
  const ended = children.wait();
  forwardSignals(children);
  stopWithNpm(children);
  const web = children.start('The web application', ['dist/main.js'], 'pipe');
  onAddress(web, (address) => {
    const outbox = process.env.SAMPLE_OUTBOX_FILE ?? 'var/outbox.log';
    process.stdout.write(
      `Open  ${address}\n` +
        `The worker prints a line for each job; mails go to ${outbox}. Ctrl-C ends both.\n`,
    );
    children.start(
      'The worker',
      [
        'dist/worker.js',
        '--queue=mail,reports,imports,duplicates,orders,statistics,webhooks:6,videos:2,drafts:5',
        '--concurrency-per-queue=1',
      ],
      'inherit',
    );
  });
  return ended;
}

try {
  process.exitCode = await main();
} catch (error) {
  const isUsage = error instanceof UsageError;
  if (!isUsage) process.stderr.write(`${error.message}\n`);
  process.exitCode = isUsage ? USAGE : 1;
}
