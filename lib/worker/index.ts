export { expiryOf } from './delivery/expiry.js';
export * from './health-server.js';
export * from './inline-runner.js';
export * from './options.js';
export * from './queue-worker.js';
export { errorFields, WorkerLog, type WorkerLogger } from './report/log.js';
