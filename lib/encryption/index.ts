export * from './arguments.js';
export * from './keyring.js';
export * from './results.js';
