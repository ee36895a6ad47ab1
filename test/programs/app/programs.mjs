// Each function starts a program that works for the given time. Once the program works, it returns the promise `ended`.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { isIsolatedProcess } from '@kinetis/nestjs-queue';

async function execute(command, args) {
  const ended = promisify(execFile)(command, args);
  await Promise.race([once(ended.child.stdout, 'data'), ended]);
  return { ended };
}

async function browse(launcher, seconds) {
  const browser = await launcher.launch({
    executablePath: process.env.CHROMIUM,
    // By default, both libraries exit the process on SIGINT. Only a child is protected from that.
    handleSIGINT: isIsolatedProcess(),
    args: [
      ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
    ],
  });
  const page = await browser.newPage();
  await page.setContent(
    `<script>setTimeout(() => (document.body.innerHTML = '<p>Done</p>'), ${seconds * 1_000})</script>`,
  );
  const rendered = page.waitForSelector('p', { timeout: 0 });
  return { ended: rendered.finally(() => browser.close()) };
}

export function ffmpeg(seconds) {
  const input = ['-re', '-f', 'lavfi', '-i', `testsrc=size=64x64:duration=${seconds}`];
  return execute('ffmpeg', ['-nostdin', '-loglevel', 'error', ...input, '-progress', '-', '-f', 'null', '-']);
}

const PYTHON_SCRIPT = `
import subprocess, sys
program = subprocess.Popen(['sleep', sys.argv[1]], start_new_session=True)
print('started', flush=True)
sys.exit(program.wait())
`;

export function python(seconds) {
  return execute('python3', ['-c', PYTHON_SCRIPT, String(seconds)]);
}

export async function puppeteer(seconds) {
  return browse(await import('puppeteer-core'), seconds);
}

export async function playwright(seconds) {
  return browse((await import('playwright-core')).chromium, seconds);
}
