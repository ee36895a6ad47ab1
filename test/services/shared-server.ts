import { describe, onTestFinished } from 'vitest';
import type { FailedJobsOption, FeatureOptions } from '../../lib/contract/index.js';
import { type BackendFactory, connectQueue } from '../../lib/index.js';
import { rabbitmq } from '../../lib/rabbitmq.js';
import { redis } from '../../lib/redis.js';
import { sql } from '../../lib/sql.js';
import { LogLines } from '../support/log-lines.js';
import { LONG_TIMEOUTS } from '../support/rabbitmq/queue.js';
import { newVhost } from '../support/rabbitmq/servers.js';
import { LONG_TIMEOUT, newPrefix } from '../support/redis/queue.js';
import { redisTestUrl } from '../support/redis/servers.js';
import { isTested } from '../support/servers.js';
import type { ServerDriver } from '../support/sql/servers.js';
import { databaseAt, describeOnEachDatabase } from '../support/sql/state.js';

type Options = FeatureOptions & { readonly failedJobs?: FailedJobsOption; readonly inbox?: boolean };

/** Returns a function that starts an application with its own options. All of them share one namespace. */
function applicationsOf(backendOf: (options: Options) => BackendFactory) {
  return async (options: Options = {}) => {
    const log = new LogLines();
    const client = await connectQueue(backendOf(options), { logger: log });
    onTestFinished(() => client.close());
    return Object.assign(client, { log });
  };
}

export type StartApplication = ReturnType<typeof applicationsOf>;
export type Application = Awaited<ReturnType<StartApplication>>;

export async function sharedDatabase(driver: ServerDriver | null) {
  const { connection, execute } = await databaseAt(Infinity, driver);
  return { start: applicationsOf((options) => sql({ connection, ...options })), execute };
}

/** Describes a suite for each backend that has a state store. */
export function describeOnSharedStores(
  title: string,
  suite: (open: () => Promise<StartApplication>) => void,
) {
  describeOnEachDatabase(title, (driver) => suite(async () => (await sharedDatabase(driver)).start));
  describe.runIf(isTested('redis'))(`${title} (redis)`, () => {
    suite(async () => {
      const where = { url: redisTestUrl().href, prefix: newPrefix().prefix, ...LONG_TIMEOUT };
      return applicationsOf((options) => redis({ ...where, ...options }));
    });
  });
}

/** Describes a suite for each backend that applies `failedJobs`. */
export function describeOnSharedServers(
  title: string,
  suite: (open: () => Promise<StartApplication>) => void,
) {
  describeOnSharedStores(title, suite);
  describe.runIf(isTested('rabbitmq'))(`${title} (rabbitmq)`, () => {
    suite(async () => {
      const vhost = await newVhost();
      onTestFinished(() => vhost.remove());
      return applicationsOf((options) => rabbitmq({ url: vhost.url.href, ...LONG_TIMEOUTS, ...options }));
    });
  });
}
