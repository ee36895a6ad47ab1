import { isIsolatedProcess, runWorker } from '@kinetis/nestjs-queue';
import { createAppModule } from './app.module.mjs';
import { note } from './notes.mjs';

// Under npm or PM2, the test is not the parent of the worker, and cannot see its exit code.
if (!isIsolatedProcess()) process.on('exit', (code) => note('worker-exited', { code }));

await runWorker(createAppModule(process.env));
