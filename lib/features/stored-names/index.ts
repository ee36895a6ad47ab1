export * from './stored-names.js';
