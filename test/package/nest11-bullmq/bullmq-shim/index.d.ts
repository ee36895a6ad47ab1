export * from '@kinetis/nestjs-queue/bullmq';
