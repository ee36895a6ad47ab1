import { Module } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import { KinetisQueueModule } from '@kinetis/nestjs-queue';
import queueConnections from './queue.config';
import { captureTenant, RestoreTenant } from './tenant';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      useFactory: queueConnections,
      captureMetadata: captureTenant,
      middleware: [RestoreTenant],
    }),
  ],
  providers: [RestoreTenant],
})
export class JobsModule {}
