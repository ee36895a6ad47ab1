// Opens applications on each backend, and records all that any store is ever sent.
import { Socket } from 'node:net';
import Sqlite from 'better-sqlite3';
import { onTestFinished, vi } from 'vitest';
import type { BackendFactory } from '../../lib/index.js';
import { wrap } from '../support/feature-fixture.js';
import { BACKENDS } from '../support/feature-sites.js';
import { isTested } from '../support/servers.js';
import { connect, keyed } from './support.js';

/** The backend of the jobs, and that of the state. */
export const SITES = [
  ...['memory', 'sqlite', 'postgres', 'mariadb', 'mysql', 'redis'].map((name) => [name, name]),
  ['rabbitmq', 'postgres'],
  ['sqs', 'postgres'],
].filter((names) => names.every((name) => isTested(name)));

/** Records the bytes that reach a server, the values that reach SQLite, and the calls that reach the memory backend. */
function recordWrites() {
  const written: string[] = [];
  const record = (target: object, method: string, textOf: (args: unknown[]) => string) => {
    const original = target[method];
    const spy = vi.spyOn(target, method).mockImplementation(function (...args) {
      written.push(textOf(args));
      return original.apply(this, args);
    });
    onTestFinished(() => spy.mockRestore());
  };
  const asJson = (args) =>
    JSON.stringify(args, (key, value) => (key === 'receipt' || typeof value === 'bigint' ? '' : value));
  record(Socket.prototype, 'write', ([chunk]) => Buffer.from(chunk).toString('latin1'));
  const database = new Sqlite(':memory:');
  for (const method of ['run', 'get', 'all'])
    record(Object.getPrototypeOf(database.prepare('select 1')), method, asJson);
  database.close();
  const intercept = (_, call, args) => (written.push(asJson(args)), call());
  return { written, intercept };
}

const prepare = (name: string): Promise<BackendFactory> =>
  BACKENDS[name]((undo) => onTestFinished(async () => void (await undo())));

/** Each call of `open()` connects another application to the same empty stores. */
export async function watchedStores(jobs: string, state: string, keys: string[]) {
  const { written, intercept } = recordWrites();
  const featureOptions = {
    ...(jobs === state ? { stateStore: true } : { stateStore: 'store', outbox: 'store' }),
    track: { args: true },
    monitoring: true,
    ...keyed(...keys),
  };
  const factory = await prepare(jobs);
  const others = jobs === state ? {} : { store: await prepare(state) };
  const create = async (context) => Object.assign(await factory(context), { featureOptions });
  let memory;
  async function shareMemory(context) {
    memory ??= await create(context);
    const store = wrap(memory.stateStore(), {}, intercept);
    return wrap(memory, { stateStore: () => store, close: async () => undefined }, intercept);
  }
  const open = () => connect({ default: jobs === 'memory' ? shareMemory : create, ...others });
  return { written, open };
}
