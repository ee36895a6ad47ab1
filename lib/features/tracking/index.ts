export * from './templates.js';
export * from './job-history.js';
export * from './job-record.js';
export * from './job-records.js';
export * from './tracked-admin.js';
export * from './tracked-job.js';
export * from './tracked-runs.js';
export * from './tracker.js';
