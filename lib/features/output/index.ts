export { showOutput, type ShownOutput, textOfOutput } from './display.js';
export * from './outputs.js';
export { jobOfPage, OUTPUT_KIND } from './pages.js';
export { hasOutputKept } from './reader.js';
