// What a child runs. It has no other job, so that it boots quickly and starts no BullMQ worker.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { KinetisQueueModule, provideJobs, runWorker } from '@kinetis/nestjs-queue';
import { connectionsOfEnvironment } from './connections.js';
import { IsolatedStep } from './isolated.js';

@Module({
  imports: [KinetisQueueModule.forRoot({ connections: connectionsOfEnvironment() })],
  providers: provideJobs(IsolatedStep),
})
class IsolatedModule {}

await runWorker(IsolatedModule);
