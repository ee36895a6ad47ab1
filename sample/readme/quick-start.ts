import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Handle, Job, KinetisQueueModule, memory, provideJobs, Queue } from '@kinetis/nestjs-queue';

@Injectable()
class Mailer {
  send(to: string): void {
    console.log(`Welcome, ${to}`);
  }
}

// #region job
@Job({ maxAttempts: 5 })
class SendWelcomeEmail {
  constructor(readonly email: string) {} // stored with the job

  @Handle()
  handle(mailer: Mailer): void {
    mailer.send(this.email); // Nest injects the Mailer
  }
}
// #endregion

@Module({
  // `worker` runs the jobs in this process.
  imports: [
    KinetisQueueModule.forRoot({ connections: { default: memory() }, worker: { concurrencyPerQueue: 1 } }),
  ],
  providers: [Mailer, ...provideJobs(SendWelcomeEmail)],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: ['warn', 'error'] });
await app.get(Queue).push(new SendWelcomeEmail('ada@example.com'));
