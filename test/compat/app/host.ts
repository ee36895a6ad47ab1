// Runs programs one after another, because loading Nest and the package takes longer than most of them run. Each program
// gets its own arguments and variables. Its entry file is evaluated anew, and it must end with process.exit().
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

export type HostRequest =
  | { readonly run: readonly [file: string, ...args: string[]]; readonly env: Record<string, string> }
  /** Signals are sent this way too, so that a late one cannot reach the next program. */
  | { readonly emit: readonly [event: string, ...args: unknown[]] };

/** Output is sent on the same channel as the exit code, so that it arrives first. */
export type HostMessage =
  | { readonly output: string }
  | { readonly exitCode: number }
  | { readonly message: unknown };

const exit = process.exit.bind(process);
const emitter: NodeJS.EventEmitter = process;
let runs = 0;

function send(message: HostMessage): void {
  process.send?.(message);
}

for (const stream of [process.stdout, process.stderr]) {
  stream.write = (text: string | Uint8Array, ...rest: unknown[]) => {
    send({ output: String(text) });
    const written = rest.at(-1);
    if (typeof written === 'function') process.nextTick(written);
    return true;
  };
}

process.exit = ((exitCode: number = 0) => {
  for (const event of ['SIGINT', 'SIGTERM', 'call', 'release']) emitter.removeAllListeners(event);
  process.stdout.removeAllListeners('error');
  send({ exitCode });
}) as typeof process.exit;

process.once('disconnect', () => exit(1));
process.on('message', (request: HostRequest) => {
  if ('emit' in request) return void emitter.emit(...request.emit);
  const [file, ...args] = request.run;
  process.argv = [process.execPath, resolve(file), ...args];
  for (const name of Object.keys(process.env)) delete process.env[name];
  Object.assign(process.env, request.env);
  runs += 1;
  import(`${pathToFileURL(file).href}?run=${runs}`).catch((error: unknown) => {
    console.error(error);
    process.exit(1);
  });
});
