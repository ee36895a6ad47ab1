import * as v from 'valibot';
import { REDIS_URL } from '../../backends/redis/redis-url.js';
import { integer, must } from '../../internal/options.js';
import { type Given, numeric, type OptionTable, PORT, SECRET, TEXT, TRUE_OR_FALSE } from './option.js';
import type { Variables } from './variables.js';

export const REDIS_OPTIONS = {
  url: {
    schema: v.pipe(
      REDIS_URL,
      v.check(
        (url) => /^(\/\d*)?$/.test(new URL(url).pathname),
        'must have only a database number as its path.',
      ),
    ),
    acceptsUrl: true,
    variable: 'REDIS_<NAME>_URL',
    summary: 'A URL such as `redis://user:password@host:6379/0`.',
  },
  host: {
    schema: must('a hostname or an IP address without a port', v.pipe(v.string(), v.check(isHost)), {
      secret: true,
    }),
    variable: 'REDIS_<NAME>_HOST',
    summary: 'The hostname or IP address.',
    defaultText: 'localhost',
  },
  port: { ...PORT, variable: 'REDIS_<NAME>_PORT', summary: 'The port.', defaultText: '6379' },
  username: {
    ...TEXT,
    variable: 'REDIS_<NAME>_USERNAME',
    summary: 'The ACL username.',
    defaultText: 'the default user',
  },
  password: { ...SECRET, variable: 'REDIS_<NAME>_PASSWORD', summary: 'The password.' },
  db: {
    ...numeric(integer(0)),
    variable: 'REDIS_<NAME>_DB',
    summary: 'The database number.',
    defaultText: '0',
  },
  tls: {
    ...TRUE_OR_FALSE,
    variable: 'REDIS_<NAME>_TLS',
    summary: "Use TLS and verify the server's certificate.",
    defaultText: 'true for `rediss://` URLs',
  },
  idlePollSeconds: {
    ...numeric(integer(1, 3_600)),
    variable: 'REDIS_<NAME>_IDLE_POLL_SECONDS',
    summary: 'How often an idle worker polls, from 1 to 3600 seconds.',
    defaultText: '1',
  },
  allowEviction: {
    ...TRUE_OR_FALSE,
    variable: 'QUEUE_<NAME>_REDIS_ALLOW_EVICTION',
    summary: 'Accept a server that deletes jobs when its memory is full.',
    defaultText: 'false',
  },
} satisfies OptionTable;

/** `url` is the CLI's `--url`, which replaces the variables of the server. */
export function readRedis(variables: Variables, url?: { readonly url: string }) {
  const accepted = variables.readAll({ allowEviction: REDIS_OPTIONS.allowEviction });
  if (url !== undefined) return { ...url, ...accepted };
  const {
    idlePollSeconds,
    allowEviction: _,
    ...server
  } = variables.readAll(REDIS_OPTIONS, REDIS_OPTIONS.url);
  return {
    ...serverOptions(variables, server),
    ...accepted,
    ...(idlePollSeconds !== undefined && { idlePollSeconds }),
  };
}

/** They are empty for the default server on localhost. */
function serverOptions(variables: Variables, { url, ...parts }: Given<typeof REDIS_OPTIONS>) {
  if (url === undefined) {
    const { tls = false, ...others } = parts;
    const options = { ...others, ...(tls && { tls: {} }) };
    return Object.keys(options).length === 0 ? {} : { options };
  }
  if (parts.tls === false && url.startsWith('rediss:')) {
    throw variables.error(
      REDIS_OPTIONS.tls,
      `is false, but ${variables.name(REDIS_OPTIONS.url)} starts with rediss://, which requires TLS. Change one of them.`,
    );
  }
  return { url: Object.keys(parts).length === 0 ? url : withParts(url, parts) };
}

/** The parts must go into the URL, because ioredis prefers a URL to its options. */
function withParts(
  text: string,
  { host, port, username, password, db, tls }: Given<typeof REDIS_OPTIONS>,
): string {
  const url = new URL(text);
  // A URL without a host ignores the assignments that follow.
  url.hostname = host === undefined ? url.hostname || 'localhost' : bracketIpv6(host);
  if (port !== undefined) url.port = String(port);
  if (username !== undefined) url.username = encodeURIComponent(username);
  if (password !== undefined) url.password = encodeURIComponent(password);
  if (db !== undefined) url.pathname = `/${db}`;
  if (tls === true) url.protocol = 'rediss:';
  return url.href;
}

function isHost(host: string): boolean {
  return /^[^\s/?#@[\]\\]+$/.test(host) && URL.canParse(`redis://${bracketIpv6(host)}`);
}

function bracketIpv6(host: string): string {
  return host.includes(':') ? `[${host}]` : host;
}
