// #region imports
import { Body, Controller, Get, Injectable, Module, Post } from '@nestjs/common';
import { HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { Handle, Job, KinetisQueueModule, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '@kinetis/nestjs-queue/health';
import { sql } from '@kinetis/nestjs-queue/sql';

@Injectable()
class Mailer {
  send(to: string): void {
    console.log(`Welcome, ${to}`);
  }
}
// #endregion

// #region application
@Job({ maxAttempts: 5, backoff: [10, 60, 300] })
class SendWelcomeEmail {
  constructor(readonly email: string) {} // stored with the job
  @Handle() handle(mailer: Mailer) { return mailer.send(this.email); } // Nest injects the Mailer
}

@Controller()
class AppController {
  constructor(
    private queue: Queue, private health: HealthCheckService, private queues: QueueHealthIndicator,
  ) {}
  @Post('users') register(@Body('email') email: string) {
    return this.queue.push(new SendWelcomeEmail(email));
  }
  @Get('health') check() { return this.health.check([() => this.queues.connectionCheck('queue')]); }
}

const queueModule = KinetisQueueModule.forRootAsync({
  connections: ['default'],
  useFactory: () => ({ default: sql({ url: process.env.DATABASE_URL!, monitoring: true }) }),
});

@Module({
  imports: [queueModule, TerminusModule, KinetisQueueHealthModule],
  controllers: [AppController],
  providers: [Mailer, ...provideJobs(SendWelcomeEmail)],
})
export class AppModule {}
// #endregion
