import { hash, scrypt, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { isIP } from 'node:net';
import { promisify } from 'node:util';
import { LoginThrottle } from './login-throttle.js';
import type { DashboardLogger } from './visit.js';
import { isLocal, isTooWeak, ONLY_LOCAL } from './weak-password.js';

const FAILURE_DELAY_MS = 1_000;
const LOG_INTERVAL_MS = 60_000;
const COOKIE = 'kinetis-queue-browser';
const COOKIE_ATTRIBUTES = `Max-Age=${90 * 24 * 3_600}; HttpOnly; SameSite=Lax`;

/** The request may continue if `status` is 200. Its response gets the `headers` either way. */
export interface LoginResult {
  readonly status: number;
  readonly text: string;
  readonly headers: Readonly<Record<string, string>>;
}

const UNAUTHORIZED: LoginResult = {
  status: 401,
  text: 'The password is missing or wrong.',
  headers: { 'www-authenticate': 'Basic realm="Queues", charset="UTF-8"' },
};
const BUSY: LoginResult = {
  status: 429,
  text: 'The dashboard is getting too many wrong passwords. Try again.',
  headers: { 'retry-after': '10' },
};

/** HTTP Basic authentication, which slows down and logs wrong passwords. */
export class Login {
  readonly #password: string;
  readonly #isOnlyLocal: boolean;
  readonly #throttle = new LoginThrottle();
  #cookie: Promise<string> | undefined;
  #unlogged = { count: 0, address: '' };
  #logTimer: NodeJS.Timeout | undefined;

  constructor(
    password: string,
    private readonly logger: DashboardLogger,
  ) {
    this.#password = password;
    this.#isOnlyLocal = isTooWeak(password);
  }

  /** `ip` may come from a proxy's header, so a client may have chosen it. */
  async check(message: IncomingMessage, ip: unknown): Promise<LoginResult> {
    if (this.#isOnlyLocal && !isLocal(message)) return { status: 403, text: ONLY_LOCAL, headers: {} };
    const { headers, socket } = message;
    const encoded = /^Basic (.+)$/i.exec(headers.authorization ?? '')?.[1];
    if (encoded === undefined) return UNAUTHORIZED;
    const credentials = Buffer.from(encoded, 'base64').toString();
    const isRight = isSame(credentials.slice(credentials.indexOf(':') + 1), this.#password);
    const address = typeof ip === 'string' && isIP(ip) ? ip.replace(/%.*/, '') : 'an unknown address';
    if (!isRight) this.#countFailure(address);

    const cookie = await (this.#cookie ??= cookieOf(this.#password));
    const isKnown = headers.cookie?.split(';').some((each) => isSame(each.trim(), cookie));
    if (isKnown && isRight) return { status: 200, text: '', headers: {} };
    const outcome = await this.#throttle.decide({ isRight, address, socket });
    if (outcome === 'right')
      return { status: 200, text: '', headers: { 'set-cookie': `${cookie}; ${COOKIE_ATTRIBUTES}` } };
    if (outcome === 'busy') return BUSY;
    await new Promise((resolve) => setTimeout(resolve, FAILURE_DELAY_MS));
    return UNAUTHORIZED;
  }

  close(): void {
    this.#throttle.close();
    this.#logFailures();
    clearTimeout(this.#logTimer);
  }

  #countFailure(address: string): void {
    this.#unlogged = { count: this.#unlogged.count + 1, address };
    if (this.#logTimer === undefined) this.#logFailures();
  }

  #logFailures(): void {
    const { count, address } = this.#unlogged;
    clearTimeout(this.#logTimer);
    this.#logTimer = undefined;
    if (count === 0) return;
    this.#unlogged = { count: 0, address: '' };
    this.#logTimer = setTimeout(() => this.#logFailures(), LOG_INTERVAL_MS).unref();
    const failures = count === 1 ? 'A login with a wrong password' : `${count} logins with a wrong password`;
    this.logger.warn(`${failures} failed${count === 1 ? ',' : ', the last'} from ${address}.`);
  }
}

/**
 * The cookie marks a browser that has logged in before, which then skips the throttle. It does not replace the password. Every
 * process derives the same value, with a slow hash, because a cookie can end up in a request log.
 */
async function cookieOf(password: string): Promise<string> {
  const key = await promisify<string, string, number, Buffer>(scrypt)(password, COOKIE, 16);
  return `${COOKIE}=${key.toString('hex')}`;
}

function isSame(given: string, expected: string): boolean {
  return timingSafeEqual(hash('sha256', given, 'buffer'), hash('sha256', expected, 'buffer'));
}
