// A worker process for the backend described in its argument. It notifies its parent when it has started.
import { runWorker } from '../../dist/lib/index.js';
import { moduleOver } from './ping-application.mjs';
import { backendOf } from './ping-backend.mjs';

const backend = await backendOf(JSON.parse(process.argv[2]));
const quiet = { log() {}, warn() {}, error() {}, debug() {}, verbose() {} };
process.send('ready');
await runWorker(moduleOver(backend), { logger: quiet, argv: [] });
