// npm run cli -- <command>: runs the CLI against the database of the sample.
import { ensureLibrary } from './build.mjs';

await ensureLibrary();
// The variables of another application must not lead the command to that one's servers.
for (const name of Object.keys(process.env))
  if (/^(QUEUE_|DB_|DATABASE_URL$)/.test(name)) delete process.env[name];
Object.assign(process.env, {
  QUEUE_CONNECTION: 'sqlite',
  QUEUE_STATE_STORE: 'true',
  DB_DATABASE: process.env.SAMPLE_DATABASE_FILE ?? 'var/sample.sqlite',
});
await import('../dist/lib/cli/bin.js');
