export * from './debouncer.js';
