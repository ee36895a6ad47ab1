// `--url` names a server directly, for applications whose connections are configured in code.
import { QUOTED } from '../internal/server-url.js';
import { CONNECTION_OPTIONS } from '../module/configuration/connection-options.js';
import { peekAtDotEnv } from '../module/configuration/env-file.js';
import { usageError } from '../module/configuration/flags.js';
import { type Environment, Variables } from '../module/configuration/variables.js';
import type { GivenServer } from '../module/environment-connections.js';

const SCHEMES = [
  ['sql', /^(postgres|postgresql|mysql|mariadb|sqlite|file):/i],
  ['redis', /^rediss?:/i],
  ['rabbitmq', /^amqps?:/i],
] as const;

const VARIABLE_NAME = /^[A-Z_][A-Z\d_]*$/;

function backendOf(url = ''): GivenServer['backend'] | undefined {
  return SCHEMES.find(([, scheme]) => scheme.test(url))?.[0];
}

/** Reads a URL, or the name of a variable that holds one. No error shows the URL, because it may contain a password. */
export function readUrlFlag(flag: string, environment: Environment): GivenServer {
  const isName = VARIABLE_NAME.test(flag);
  const url = isName ? new Variables(environment).textOf(flag) : flag.trim();
  if (url === undefined)
    throw usageError(
      `--url names the variable ${flag}, which is not set. Set it, or load it with --env-file.`,
    );
  const backend = backendOf(url);
  if (backend !== undefined) return { backend, url };
  const source = isName ? flag : '--url';
  if (QUOTED.pattern.test(url)) throw usageError(`${source} ${QUOTED.problem}`);
  throw usageError(
    `${source} ${url === '' ? 'is empty. It ' : ''}must be a URL that starts with postgres://, mysql://, ` +
      'mariadb://, sqlite:, redis://, rediss://, amqp:// or amqps://.',
  );
}

/** Returns the value of `--url` for a suggested command. It is never the URL itself. */
export function shownUrlFlag(flag: string, environment: Environment): string {
  if (VARIABLE_NAME.test(flag)) return flag;
  return (
    Object.keys(environment).find((name) => VARIABLE_NAME.test(name) && environment[name] === flag) ?? '<url>'
  );
}

/**
 * For a command that found no backend, returns a working command for each usual variable that holds a URL. `folder` is where
 * a `.env` file may be, or null if the command has loaded a file already.
 */
export function suggestUrlFlags(
  argv: readonly string[],
  environment: Environment,
  folder: string | null,
): string[] {
  const withFile = new Variables({ ...(folder !== null && peekAtDotEnv(folder)), ...environment });
  // The error itself says to load a file that names the backend.
  if (withFile.has(CONNECTION_OPTIONS.backend)) return [];
  // Other arguments may be secrets or payload values.
  const mayRepeat = argv.every((word) => /^(?!--(data|text|metadata))[\w.,/=-]+$/.test(word));
  const names = ['DB_URL', 'DATABASE_URL', ...(argv[0] === 'migrate' ? [] : ['REDIS_URL'])];
  return names
    .filter((name) => backendOf(withFile.textOf(name)))
    .map((name) => {
      const flags = `--url=${name}${new Variables(environment).textOf(name) === undefined ? ' --env-file=.env' : ''}`;
      const advice = mayRepeat
        ? `run:\n  npx kinetis-queue ${argv.join(' ')} ${flags}`
        : `add ${flags} to the command.`;
      return `If the queue is on the server in ${name}, ${advice}`;
    });
}
