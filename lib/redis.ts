export { redis } from './backends/redis/redis.js';
export type { RedisClusterOptions, RedisOptions } from './backends/redis/redis.options.js';
export type { PasswordFunction } from './internal/password.js';
