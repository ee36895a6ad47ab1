import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { BackendFactory } from '@kinetis/nestjs-queue';
import { rabbitmq, type RabbitMqOptions } from '@kinetis/nestjs-queue/rabbitmq';
import { redis, type RedisOptions } from '@kinetis/nestjs-queue/redis';
import { sql, type SqlOptions } from '@kinetis/nestjs-queue/sql';
import { sqs, type SqsOptions } from '@kinetis/nestjs-queue/sqs';
import { HistoryWriter } from '../history/history-writer.js';
import { PLAN_FILE, type PushPlan } from './job-plan.js';
import { remote } from './remote.backend.js';

/** The content of FAULT_CONNECTION, which a target passes to a process as JSON. */
export type FaultConnection =
  | { readonly driver: 'sql'; readonly options: SqlOptions }
  | { readonly driver: 'redis'; readonly options: RedisOptions }
  | { readonly driver: 'rabbitmq'; readonly options: RabbitMqOptions }
  | { readonly driver: 'sqs'; readonly options: SqsOptions }
  | { readonly driver: 'remote'; readonly options: { readonly path: string } };

export function faultVariable(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set. Start this process through a fault run.`);
  return value;
}

export function backendOf(connection: FaultConnection): BackendFactory {
  switch (connection.driver) {
    case 'sql':
      return sql(connection.options);
    case 'redis':
      return redis(connection.options);
    case 'rabbitmq':
      return rabbitmq(connection.options);
    case 'sqs':
      return sqs(connection.options);
    case 'remote':
      return remote(connection.options);
  }
}

export function faultConnection(): BackendFactory {
  return backendOf(JSON.parse(faultVariable('FAULT_CONNECTION')) as FaultConnection);
}

export function faultHistory(): HistoryWriter {
  return new HistoryWriter(faultVariable('FAULT_FOLDER'), faultVariable('FAULT_PROCESS'));
}

/** The number of faults that the run has started. */
export function faultsBegun(): number {
  return (
    readFileSync(join(faultVariable('FAULT_FOLDER'), 'run.history'), 'utf8').split('"kind":"fault"').length -
    1
  );
}

export function pushPlan(): PushPlan {
  return JSON.parse(readFileSync(join(faultVariable('FAULT_FOLDER'), PLAN_FILE), 'utf8')) as PushPlan;
}
