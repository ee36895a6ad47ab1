import { runCommand } from '../../../lib/cli/run-command.js';

export interface CommandLineOptions {
  readonly env?: Readonly<Record<string, string | undefined>>;
  readonly folder?: string;
  /** Somebody looks at it. */
  readonly isTTY?: boolean;
  readonly stop?: AbortSignal;
  /** Called with each piece that is written, except `locations`. */
  readonly onWrite?: (text: string) => void;
}

export interface CommandLineResult {
  readonly code: number;
  readonly out: string;
  /** All of stderr except `locations`. */
  readonly err: string;
  /** The lines of stderr that say which servers the command used. */
  readonly locations: readonly string[];
}

const LOCATION = /^Using .*\n/gm;

export function splitStderr(text: string) {
  return { err: text.replaceAll(LOCATION, ''), locations: text.match(LOCATION) ?? [] };
}

/** Runs a command line in this process, with an environment of its own. */
export async function commandLine(
  argv: readonly string[],
  { env = {}, folder = process.cwd(), isTTY = false, stop, onWrite }: CommandLineOptions = {},
): Promise<CommandLineResult> {
  let out = '';
  let err = '';
  const stream = (keep: (text: string) => void) => ({
    isTTY,
    write(text: string) {
      keep(text);
      if (splitStderr(text).err !== '') onWrite?.(text);
    },
  });
  const code = await runCommand({
    argv,
    env: { ...env },
    folder,
    out: stream((text) => (out += text)),
    err: stream((text) => (err += text)),
    stop: stop ?? new AbortController().signal,
  });
  return { code, out, ...splitStderr(err) };
}

/** Runs a command line with --json. `json` is undefined if it printed nothing. */
export async function jsonOf(
  argv: readonly string[],
  options: CommandLineOptions,
): Promise<{ readonly code: number; readonly json: unknown }> {
  const { code, out } = await commandLine([...argv, '--json'], options);
  return { code, json: out === '' ? undefined : JSON.parse(out) };
}
