import type { BackendFactory, FeatureOptions } from '@kinetis/nestjs-queue';
import { redis, type RedisOptions } from '@kinetis/nestjs-queue/redis';
import { sqs, type SqsOptions } from '@kinetis/nestjs-queue/sqs';
import { sql, type SqlConnectionOptions } from '@kinetis/nestjs-queue/sql';
import { History } from './history.js';

/** The Redis connection that a test passes to its processes. */
export interface RedisConnection extends RedisOptions {
  readonly driver: 'redis';
}

/** The SQS connection that a test passes to its processes. */
export interface SqsConnection extends SqsOptions {
  readonly driver: 'sqs';
}

/** A variable that a test has to set for its processes. */
export function fixtureVariable(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error(`The fixture needs the variable ${name}.`);
  return value;
}

/**
 * The store that the test and its processes share: DATABASE_CONNECTION as JSON, which with `driver: 'redis'` holds options
 * of redis() and with `driver: 'sqs'` of sqs(), or the SQLite file DATABASE_FILE.
 */
export function fixtureConnection(features: FeatureOptions = {}): BackendFactory {
  const given = process.env['DATABASE_CONNECTION'];
  const connection =
    given === undefined
      ? ({ driver: 'sqlite', file: fixtureVariable('DATABASE_FILE') } as const)
      : (JSON.parse(given) as SqlConnectionOptions | RedisConnection | SqsConnection);
  const leaseSeconds = Number(fixtureVariable('LEASE_SECONDS'));
  if (connection.driver === 'redis') {
    const { driver: _, ...options } = connection;
    return redis({ ...options, ...features, leaseSeconds });
  }
  if (connection.driver === 'sqs') {
    const { driver: _, ...options } = connection;
    return sqs({ ...options, ...features, leaseSeconds });
  }
  return sql({ connection, ...features, leaseSeconds });
}

export const fixtureHistory = {
  provide: History,
  useFactory: () => new History(fixtureVariable('HISTORY_FILE')),
};
