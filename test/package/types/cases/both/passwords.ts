import { redis, type RedisOptions } from '@kinetis/nestjs-queue/redis';
import {
  migrateSqlQueue,
  type PasswordFunction,
  sql,
  type SqlOptions,
  type SqlServerConnectionOptions,
} from '@kinetis/nestjs-queue/sql';
import type { ClusterOptions, RedisOptions as ClientOptions } from 'ioredis';

declare const url: string;
declare const password: PasswordFunction;

redis({ url, password });
redis({ options: { password, sentinelPassword: password } });
redis({ cluster: { nodes: [url], options: { redisOptions: { password } } } });
sql({ url, password });
sql({ connection: { driver: 'mysql', password } });
void migrateSqlQueue({ url, password });
void migrateSqlQueue({ driver: 'mysql', password });

// A program that reads its own options still gets strings, and the options of ioredis.
declare const ofRedis: Required<RedisOptions>;
declare const ofServer: SqlServerConnectionOptions;
declare const ofSql: SqlOptions;
export const passwords: (string | undefined)[] = [ofRedis.password, ofServer.password];
export const options: ClientOptions = ofRedis.options;
export const clusterOptions: ClusterOptions = ofRedis.cluster.options ?? {};
redis(ofRedis);
redis({ options });
redis({ cluster: { nodes: [url], options: clusterOptions } });
sql(ofSql);
