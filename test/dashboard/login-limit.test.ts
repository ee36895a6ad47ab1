// @module-tag no-server
import type { IncomingMessage } from 'node:http';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Login } from '../../lib/dashboard/login.js';

const GOOD = '9c1f5e7a2b8d4f60a3e1';
const PROXY = '192.0.2.1';

let login: Login;
let logged: string[];
let cookie: string;

/** `status` is set once there is a response. */
function send(password: string, { address = PROXY, headers = {} } = {}) {
  const socket = { destroyed: false };
  const message = { socket, headers: { authorization: `Basic ${btoa(`:${password}`)}`, ...headers } };
  const sent = { socket, status: undefined as number | undefined };
  const done = login.check(message as IncomingMessage, address).then((result) => {
    sent.status = result.status;
    return result;
  });
  return Object.assign(sent, { done });
}

const guess = (count: number) => Array.from({ length: count }, () => send('wrong'));
const pass = (ms: number) => vi.advanceTimersByTimeAsync(ms);

beforeEach(async () => {
  logged = [];
  login = new Login(GOOD, { log() {}, warn: (line) => logged.push(line) });
  [cookie] = (await send(GOOD).done).headers['set-cookie'].split(';');
  vi.useFakeTimers();
});

afterEach(() => {
  login.close();
  vi.useRealTimers();
});

test('a wrong password is slow, and does not slow the right one', async () => {
  for (let round = 0; round < 50; round += 1) {
    const [wrong, right] = [send('wrong'), send(GOOD)];
    await pass(0);
    expect([wrong.status, right.status]).toEqual([undefined, 200]);
    await pass(1_000);
    expect(wrong.status).toBe(401);
  }
});

test('a client that does not wait cannot tell the right password from a wrong one', async () => {
  const sent = [...guess(100), send(GOOD), ...guess(100)];
  await pass(500);
  expect(sent.filter(({ status }) => status !== undefined)).toEqual([]);
});

test('neither other addresses nor a made-up cookie get around the limit', async () => {
  guess(20);
  const sent = send(GOOD, { address: '192.0.2.2', headers: { cookie: cookie.replace(/=.*/, '=a') } });
  await pass(0);
  expect(sent.status).toBeUndefined();
});

test('a flood holds a bounded number of connections, and none for long', async () => {
  const sent = guess(2_000);
  await pass(0);
  expect(sent.filter(({ status }) => status === undefined).length).toBeLessThan(300);
  await pass(11_000);
  expect(new Set(sent.map(({ status }) => status))).toEqual(new Set([401, 429]));
  const right = send(GOOD);
  await pass(250);
  expect(right.status).toBe(200);
});

test.for([
  { who: 'a browser that has logged in before', isKnown: true, address: PROXY, later: 1_000, ms: 0 },
  { who: 'another address', address: '192.0.2.2', later: 1_000, ms: 250 },
  { who: 'the same address, after the guesses', address: PROXY, later: 0, ms: 250 },
  { who: 'the same address, among the guesses', address: PROXY, later: 200, ms: 10_000 },
])('in a flood, $who logs in within $ms ms', async ({ isKnown, address, later, ms }) => {
  guess(1_000);
  const right = send(GOOD, { address, headers: isKnown ? { cookie: `a=b; ${cookie}` } : {} });
  guess(later);
  await pass(ms);
  expect(right.status).toBe(200);
});

test('clients that have left do not displace a login', async () => {
  guess(20);
  const right = send(GOOD);
  for (const { socket } of guess(1_000)) socket.destroyed = true;
  await pass(250);
  expect(right.status).toBe(200);
});

test('the cookie does not replace the password', async () => {
  const sent = send('wrong', { headers: { cookie } });
  await pass(1_000);
  expect(sent.status).toBe(401);
});

test('the log counts every failure in a few lines, and takes no text from the client', async () => {
  guess(500);
  send('wrong', { address: '192.0.2.1\nforged' });
  await pass(600_000);
  expect(logged).toEqual([expect.stringContaining(PROXY), expect.stringContaining('500')]);
  expect(logged.join()).not.toContain('forged');
});

test('a shutdown ends the waiting requests', async () => {
  const last = guess(100).at(-1);
  await pass(0);
  login.close();
  expect((await last.done).status).toBe(429);
});
