import { redis, type RedisOptions } from '@kinetis/nestjs-queue/redis';
import { migrateSqlQueue, type PasswordFunction, sql, type SqlOptions } from '@kinetis/nestjs-queue/sql';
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

export const ofRedis: RedisOptions = {
  password,
  cluster: { nodes: [url], options: { redisOptions: { password } } },
};
export const ofSql: SqlOptions = { connection: { driver: 'mysql', password } };

// The options of ioredis still fit.
declare const options: ClientOptions, clusterOptions: ClusterOptions;
redis({ options });
redis({ cluster: { nodes: [url], options: clusterOptions } });
