// The classes use only the settings of an ioredis client, so clients with equal settings can share one connection. The
// application may later give any of them new credentials, or close the objects that use it, so no client speaks for the others
// for good.
import { CHOOSE_LOGIN, type Login } from '../../backends/redis/credentials.js';
import { importIoRedis, plainClient, type RedisClient } from '../../backends/redis/open-client.js';
import { redisSettings } from '../../backends/redis/redis.options.js';
import { isReply, replyCodeOf } from '../../backends/redis/server-errors.js';
import { within } from '../../internal/deadline.js';
import { sharingKey } from './inline-functions.js';

/** The client of one server, as opposed to a cluster. */
type Redis = Extract<RedisClient, { stream: unknown }>;

/** How long a server may take to accept the credentials of one client. */
const LOGIN_MS = 2_000;
const LOGIN_FIELDS = ['username', 'password', 'sentinelUsername', 'sentinelPassword'] as const;
const NO_LOGIN = Object.fromEntries(LOGIN_FIELDS.map((field) => [field, undefined]));

/** By `keyOf()`. The groups of one key have different credentials. */
const groups = new Map<string, Set<EqualClients>>();

/** Returns the options that have the credentials and TLS. */
function serverOptionsOf({ options }: RedisClient): Redis['options'] {
  return Reflect.get(options, 'redisOptions') ?? options;
}

function loginOf(client: RedisClient): Login {
  const { username, password, sentinelUsername, sentinelPassword } = serverOptionsOf(client);
  return { username, password, sentinelUsername, sentinelPassword };
}

function hasLogin(client: RedisClient, login: Login): boolean {
  const options = serverOptionsOf(client);
  return LOGIN_FIELDS.every((field) => options[field] === login[field]);
}

/** Covers all settings but the credentials. */
function keyOf(client: RedisClient): string {
  const server = serverOptionsOf(client);
  const { tls, sentinelTLS } = server;
  // An application renews a client certificate in its own object, which only that client's connections read.
  const hasCertificate = [tls, sentinelTLS].some(
    (each) => typeof each === 'object' && (each?.cert ?? each?.pfx),
  );
  return sharingKey({
    kind: [client.constructor, Reflect.get(client, 'duplicate')],
    nodes: Reflect.get(client, 'startupNodes'),
    options: { ...client.options, ...NO_LOGIN, redisOptions: { ...server, ...NO_LOGIN } },
    owner: hasCertificate && client,
  });
}

/** Whether the server accepts the current credentials of a client. It never rejects. */
async function canLogIn(client: RedisClient): Promise<boolean> {
  let probe: RedisClient | undefined;
  try {
    const opened = (probe = plainClient(await importIoRedis(), redisSettings({ client }).source));
    // Without its ready check, an older ioredis is ready before the server has answered the login.
    const outcome = new Promise((pass, fail) =>
      opened.on('ready', () => void opened.ping().then(pass, fail)).on('error', fail),
    );
    return await within(LOGIN_MS, outcome).then(() => true);
  } catch (error) {
    return isReply(error) && replyCodeOf(error) === 'NOPERM';
  } finally {
    probe?.disconnect();
  }
}

/** The clients that had equal settings and credentials when they were passed. To `redis()`, it is one client. */
export class EqualClients {
  readonly isCluster: boolean;
  readonly #key: string;
  /** With the number of objects that use each. */
  readonly #users = new Map<RedisClient, number>();
  readonly #first: RedisClient;
  /** The credentials that were chosen last. */
  #login: Login;
  #choosing: Promise<void> | undefined;

  private constructor(key: string, first: RedisClient) {
    this.isCluster = first.isCluster;
    this.#key = key;
    this.#first = first;
    this.#login = loginOf(first);
  }

  /** Returns the group of a client. Call its `leave()` once for each call. */
  static join(client: RedisClient): EqualClients {
    const [key, login] = [keyOf(client), loginOf(client)];
    const similar = groups.get(key) ?? new Set();
    const group =
      [...similar].find((each) => each.#users.has(client)) ??
      [...similar].find((each) => each.#clients.every((other) => hasLogin(other, login))) ??
      new EqualClients(key, client);
    group.#users.set(client, (group.#users.get(client) ?? 0) + 1);
    groups.set(key, similar.add(group));
    return group;
  }

  leave(client: RedisClient): void {
    const users = (this.#users.get(client) ?? 0) - 1;
    if (users > 0) this.#users.set(client, users);
    else this.#users.delete(client);
    if (this.#users.size > 0) return;
    groups.get(this.#key)?.delete(this);
    if (groups.get(this.#key)?.size === 0) groups.delete(this.#key);
  }

  get options(): RedisClient['options'] {
    return this.#source.options;
  }

  get status(): RedisClient['status'] {
    return (this.#clients.find(({ status }) => status === 'ready') ?? this.#first).status;
  }

  duplicate(...args: unknown[]): RedisClient {
    return (this.#source as Redis).duplicate(...(args as []));
  }

  /** If only some of the clients have new credentials, only the server knows whether the old or the new ones are valid. */
  [CHOOSE_LOGIN](): Promise<void> | undefined {
    const candidates = [this.#source];
    for (const client of this.#clients)
      if (!candidates.some((other) => hasLogin(client, loginOf(other)))) candidates.push(client);
    this.#login = loginOf(candidates[0] as RedisClient);
    if (candidates.length === 1) return undefined;
    return (this.#choosing ??= Promise.all(candidates.map(canLogIn)).then((areValid) => {
      const valid = candidates[areValid.indexOf(true)];
      if (valid !== undefined) this.#login = loginOf(valid);
      this.#choosing = undefined;
    }));
  }

  get #clients(): RedisClient[] {
    return [...this.#users.keys()];
  }

  /** A client whose other settings were changed comes last, because it would take all the jobs to another database. */
  get #source(): RedisClient {
    const clients = this.#clients;
    const isUnchanged = (client: RedisClient): boolean => keyOf(client) === this.#key;
    const chosen = clients.find((client) => hasLogin(client, this.#login) && isUnchanged(client));
    return chosen ?? clients.find(isUnchanged) ?? clients[0] ?? this.#first;
  }
}
