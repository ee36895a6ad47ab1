// A worker process for the backend described in its argument. It notifies its parent when it has started.
import { runWorker } from '../../dist/lib/index.js';
import { moduleOver } from './ping-application.mjs';
import { backendOf, outboxOf } from './ping-backend.mjs';

const description = JSON.parse(process.argv[2]);
const [backend, others] = [await backendOf(description), await outboxOf(description)];
const quiet = { log() {}, warn() {}, error() {}, debug() {}, verbose() {} };
process.send('ready');
await runWorker(moduleOver(backend, {}, others), { logger: quiet, argv: [] });
