import 'reflect-metadata';
import { runWorker } from '@kinetis/nestjs-queue';
import { secretsModule } from './secrets.module.js';

await runWorker(secretsModule());
