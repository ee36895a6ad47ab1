import 'reflect-metadata';
import { runWorker } from '@kinetis/nestjs-queue';
import { featuresModule } from './features.module.js';

await runWorker(await featuresModule());
