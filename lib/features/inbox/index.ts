export * from './converter.js';
export * from './counts.js';
export * from './inbox.js';
export type { InboxJob } from './inbox-job.js';
