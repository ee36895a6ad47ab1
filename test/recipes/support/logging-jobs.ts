import { setImmediate } from 'node:timers/promises';
import { Controller, Header, Logger, Module, Post } from '@nestjs/common';
import { Handle, Job, JobDelivery, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { Mailer } from './mail/mailer.js';

async function logId(mailer: Mailer, { id }: JobDelivery): Promise<void> {
  new Logger('Handler').log(id);
  await setImmediate();
  await mailer.send('ada@example.com', id);
}

@Job()
class Plain {
  @Handle()
  handle(mailer: Mailer, delivery: JobDelivery) {
    return logId(mailer, delivery);
  }
}

@Job({ isolated: true })
class Isolated {
  @Handle()
  handle(mailer: Mailer, delivery: JobDelivery) {
    return logId(mailer, delivery);
  }
}

@Job({ isolated: true })
class Crashing {
  @Handle()
  handle() {
    for (const line of ['first', 'second', 'last']) new Logger('Crashing').log(line);
    process.kill(process.pid, 'SIGKILL');
  }
}

@Job({ steps: true })
class WithSteps {
  @Handle()
  handle(mailer: Mailer, delivery: JobDelivery) {
    return delivery.steps.run('log', () => logId(mailer, delivery));
  }
}

@Controller('jobs')
class JobsController {
  constructor(private readonly queue: Queue) {}

  @Post()
  @Header('set-cookie', 'session=new-secret')
  push() {
    return this.queue.pushMany([new Plain(), new Plain(), new Isolated(), new Isolated(), new WithSteps()]);
  }

  @Post('crashing')
  pushCrashing() {
    return this.queue.push(new Crashing());
  }
}

@Module({
  controllers: [JobsController],
  providers: [Mailer, ...provideJobs(Plain, Isolated, Crashing, WithSteps)],
})
export class FixtureModule {}
