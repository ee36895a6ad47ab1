import { runWorker } from '@kinetis/nestjs-queue';
import { WorkerModule } from './worker.module';

void runWorker(WorkerModule);
