import { Injectable, Module } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Handle, Job, KinetisQueueModule, memory, provideJobs, Queue } from '@kinetis/nestjs-queue';

@Job()
class BuildReport {
  @Handle()
  handle(): void {}
}

@Injectable()
class NightlyReport {
  constructor(private readonly queue: Queue) {}

  @Cron('0 3 * * *')
  async push(): Promise<void> {
    await this.queue.push(new BuildReport());
  }
}

@Module({ providers: [NightlyReport, ...provideJobs(BuildReport)] })
class ReportsModule {}

const connections = { default: memory() };

// worker.ts calls runWorker(WorkerModule). ReportsModule has jobs and @Cron methods.
@Module({ imports: [KinetisQueueModule.forRoot({ connections }), ReportsModule] })
export class WorkerModule {}

// main.ts calls NestFactory.create(AppModule).
@Module({ imports: [WorkerModule, ScheduleModule.forRoot()] })
export class AppModule {}
