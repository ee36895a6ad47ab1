export * from './debounce-record.js';
export * from './debouncer.js';
