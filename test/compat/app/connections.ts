import {
  type BackendFactory,
  OutcomeUnknown,
  type Settlement,
  type SettleOutcome,
} from '@kinetis/nestjs-queue';
import { rabbitmq } from '@kinetis/nestjs-queue/rabbitmq';
import { redis } from '@kinetis/nestjs-queue/redis';
import { sql } from '@kinetis/nestjs-queue/sql';
import { report } from './channel.js';

const FACTORIES = { sql, redis, rabbitmq };

/** The value of APP_CONNECTIONS. */
export type Connections = Record<string, readonly [backend: keyof typeof FACTORIES, options: object]>;

/** Whether this is the worker that loses its pushes and is then killed. */
export const isCrashing = (): boolean => process.env['APP_LOSES_PUSHES'] !== undefined;

/**
 * Lets the next worker take over soon after the kill. The jobs must not carry this lease: a client that pushes such a job
 * waits only a sixth of it for a lock, which is too short for SQLite on a busy machine.
 */
const SHORT_LEASE = { leaseSeconds: 3 };

/**
 * No push reaches the queue, so features stay between recording a push and confirming it. A commit would leave no such
 * state, so only the other processes use commits. An ack is lost if its chain goes on in `handed-on`.
 */
function losingPushes(factory: BackendFactory): BackendFactory {
  return async (context) => {
    const backend = Object.assign(await factory(context), { commit: undefined });
    backend.store = async (jobs) => {
      for (const { id, body } of jobs) void report({ event: 'lost', id, label: body });
      return jobs.map(() => ({ status: 'unknown', error: new OutcomeUnknown('The test lost this push.') }));
    };
    const settle = backend.settle.bind(backend);
    const settleOrLose = async (settlement: Settlement): Promise<SettleOutcome> => {
      const [next] = settlement.operation === 'ack' ? settlement.followUps : [];
      if (next?.queue !== 'handed-on') return (await settle([settlement]))[0]!;
      void report({ event: 'lost', id: next.id, label: next.body });
      return { status: 'unknown', error: new OutcomeUnknown('The test lost this ack.') };
    };
    backend.settle = (settlements) => Promise.all(settlements.map(settleOrLose));
    return backend;
  };
}

/** `overrides` are options for the default connection. */
export function connectionsOfEnvironment(overrides: object = {}): { default: BackendFactory } {
  const given = JSON.parse(String(process.env['APP_CONNECTIONS'])) as Connections;
  return Object.fromEntries(
    Object.entries(given).map(([name, [backend, options]]) => {
      const lease = isCrashing() && backend !== 'rabbitmq' && SHORT_LEASE;
      const factory = FACTORIES[backend]({
        ...options,
        ...(name === 'default' && { ...lease, ...overrides }),
      });
      return [name, isCrashing() ? losingPushes(factory) : factory];
    }),
  ) as { default: BackendFactory };
}
