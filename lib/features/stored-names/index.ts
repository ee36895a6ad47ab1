export { NAME_RECORD } from './name-record.js';
export * from './stored-names.js';
