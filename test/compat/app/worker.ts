import 'reflect-metadata';
import { runWorker } from '@kinetis/nestjs-queue';
import { AppModule } from './app.module.js';

process.once('disconnect', () => process.exit(1));
await runWorker(AppModule);
