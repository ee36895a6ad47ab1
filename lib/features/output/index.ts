export { showOutput, type ShownOutput } from './display.js';
export { hasOutputKept, OUTPUT_KIND, OUTPUT_PREFIX } from './output-store.js';
export * from './outputs.js';
