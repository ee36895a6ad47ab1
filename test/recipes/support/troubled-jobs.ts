import { once } from 'node:events';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { Handle, Job, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { SendWelcomeEmail } from './mail/send-welcome-email.job.js';

@Job({ queue: 'mail' })
class Fails {
  @Handle()
  handle() {
    throw new Error('No such customer');
  }
}

@Job({ queue: 'mail', maxAttempts: 2, backoff: [3600] })
class IsRetried {
  @Handle()
  handle() {
    throw new Error('The mail provider is down');
  }
}

@Job({ queue: 'mail', maxAttempts: 2 })
class Waits {
  @Handle()
  async handle() {
    const signalled = once(process, 'SIGUSR2');
    console.log('Waiting for SIGUSR2');
    await signalled;
  }
}

@Job({ queue: 'mail', isolated: true })
class Isolated {
  @Handle()
  handle() {}
}

const JOBS = { Fails, IsRetried, Waits, Isolated };

@Controller()
class JobsController {
  constructor(private readonly queue: Queue) {}

  @Post('jobs/:name')
  push(@Param('name') name: keyof typeof JOBS) {
    return this.queue.push(new JOBS[name]());
  }

  @Post('newsletter')
  async pushNewsletter() {
    const jobs = Array.from({ length: 5_001 }, () => new SendWelcomeEmail('ada@example.com'));
    await this.queue.pushMany(jobs);
  }
}

@Module({ controllers: [JobsController], providers: provideJobs(...Object.values(JOBS)) })
export class FixtureModule {}
