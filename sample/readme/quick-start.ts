import { Body, Controller, Injectable, Module, Post } from '@nestjs/common';
import { Handle, Job, KinetisQueueModule, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';

@Injectable()
class Mailer {
  async send(to: string, subject: string): Promise<void> {
    console.log(`Mail to ${to}: ${subject}`);
  }
}

@Job({ queue: 'mail', maxAttempts: 5, backoff: [10, 60, 300] })
class SendWelcomeEmail {
  constructor(readonly email: string) {}

  @Handle()
  async handle(mailer: Mailer): Promise<void> {
    await mailer.send(this.email, 'Welcome to the shop');
  }
}

@Controller('registrations')
class RegistrationsController {
  constructor(private readonly queue: Queue) {}

  @Post()
  async register(@Body('email') email: string) {
    const jobId = await this.queue.push(new SendWelcomeEmail(email));
    return { jobId };
  }
}

@Module({
  imports: [
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      useFactory: () => ({ default: sql({ url: process.env.DATABASE_URL }) }),
    }),
  ],
  controllers: [RegistrationsController],
  providers: [Mailer, ...provideJobs(SendWelcomeEmail)],
})
export class AppModule {}
