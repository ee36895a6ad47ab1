import { Module } from '@nestjs/common';
import { KinetisQueueModule } from '@kinetis/nestjs-queue';
import queueConnections from '../getting-started/shop/queue.config.js';
import { ArchivesModule } from './archives/archives.module.js';

@Module({
  imports: [
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      useFactory: queueConnections,
      workerFactory: () => process.env.RUN_WORKER === 'true' && { shutdownTimeoutSeconds: 2 },
      isolation: { entry: 'dist/worker.js' },
    }),
    ArchivesModule,
  ],
})
export class AppModule {}
