import 'reflect-metadata';
import { runWorker } from '@kinetis/nestjs-queue';
import { appModule } from './app.module.js';

await runWorker(appModule());
