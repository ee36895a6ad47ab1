import 'reflect-metadata';
import { runWorker } from '@kinetis/nestjs-queue';
import { isolatedApp } from './isolated-app.module.js';

await runWorker(isolatedApp(), {
  configure: (app) => void (process.env['SHUTDOWN_HOOKS'] && app.enableShutdownHooks()),
});
