const TIMING = new Set([
  'retryStrategy',
  'reconnectOnError',
  'clusterRetryStrategy',
  'clusterNodeRetryStrategy',
  'sentinelRetryStrategy',
  'sentinelReconnectStrategy',
]);

/** Whether a function of ioredis only says when a socket reconnects. Any other can choose the server or the login by what it has captured. */
export function onlyTimesReconnect(option: string): boolean {
  return TIMING.has(option);
}
