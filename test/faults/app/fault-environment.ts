import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { BackendFactory, FeatureOptions } from '@kinetis/nestjs-queue';
import { rabbitmq, type RabbitMqOptions } from '@kinetis/nestjs-queue/rabbitmq';
import { redis, type RedisOptions } from '@kinetis/nestjs-queue/redis';
import { sql, type SqlOptions } from '@kinetis/nestjs-queue/sql';
import { sqs, type SqsOptions } from '@kinetis/nestjs-queue/sqs';
import { HistoryWriter } from '../history/history-writer.js';
import { withFailingCalls } from './failing-calls.js';
import { FEATURE_QUEUE } from './feature-plan.js';
import { PLAN_FILE, type PushPlan } from './job-plan.js';
import { remote } from './remote.backend.js';

/** The content of FAULT_CONNECTION, which a target passes to a process as JSON. */
export type FaultConnection =
  | { readonly driver: 'sql'; readonly options: SqlOptions }
  | { readonly driver: 'redis'; readonly options: RedisOptions }
  | { readonly driver: 'rabbitmq'; readonly options: RabbitMqOptions }
  | { readonly driver: 'sqs'; readonly options: SqsOptions }
  | { readonly driver: 'remote'; readonly options: { readonly path: string } };

/** The content of FAULT_FEATURES, which is set if the features are on. `state` and `outbox` are further connections. */
export interface FeatureSetup {
  readonly stateStore: true | 'state' | 'outbox';
  readonly state: FaultConnection | null;
  readonly outbox: { readonly connection: FaultConnection; readonly file: string } | null;
  /** The concurrency limit of the features' queue. */
  readonly limit: number | null;
}

/** Low enough to delay a burst. */
const RATE = { max: 100, perSeconds: 1 };

export function faultVariable(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set. Start this process through a fault run.`);
  return value;
}

export function backendOf(connection: FaultConnection, features: FeatureOptions = {}): BackendFactory {
  switch (connection.driver) {
    case 'sql':
      return sql({ ...connection.options, ...features });
    case 'redis':
      return redis({ ...connection.options, ...features });
    case 'rabbitmq':
      return rabbitmq({ ...connection.options, ...features });
    case 'sqs':
      return sqs({ ...connection.options, ...features });
    case 'remote':
      return remote(connection.options, features);
  }
}

export function ownConnection(): FaultConnection {
  return JSON.parse(faultVariable('FAULT_CONNECTION')) as FaultConnection;
}

export function featureSetup(): FeatureSetup | null {
  return JSON.parse(process.env['FAULT_FEATURES'] ?? 'null') as FeatureSetup | null;
}

/** The connections of a process, by name. */
export function faultConnections(history: HistoryWriter) {
  const open = (connection: FaultConnection, features?: FeatureOptions): BackendFactory =>
    withFailingCalls(backendOf(connection, features), history);
  const own = ownConnection();
  const setup = featureSetup();
  if (setup === null) return { default: open(own) };
  const { stateStore, state, outbox, limit } = setup;
  return {
    default: open(own, {
      stateStore,
      ...(outbox && { outbox: 'outbox' }),
      ...(limit !== null && { limits: { [FEATURE_QUEUE]: { concurrency: limit, rate: RATE } } }),
    }),
    ...(state && { state: open(state) }),
    ...(outbox && { outbox: open(outbox.connection) }),
  };
}

export function faultHistory(): HistoryWriter {
  return new HistoryWriter(faultVariable('FAULT_FOLDER'), faultVariable('FAULT_PROCESS'));
}

/** The text of the runner's history so far. */
export function runHistory(): string {
  return readFileSync(join(faultVariable('FAULT_FOLDER'), 'run.history'), 'utf8');
}

/** The number of faults that the run has started. */
export function faultsBegun(): number {
  return runHistory().split('"kind":"fault"').length - 1;
}

export function pushPlan(): PushPlan {
  return JSON.parse(readFileSync(join(faultVariable('FAULT_FOLDER'), PLAN_FILE), 'utf8')) as PushPlan;
}
