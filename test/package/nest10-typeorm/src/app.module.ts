import { type INestApplicationContext, Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { HealthCheckService, TerminusModule } from '@nestjs/terminus';
import { TypeOrmModule } from '@nestjs/typeorm';
import { DataSource } from 'typeorm';
import { type BackendFactory, KinetisQueueModule, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { KinetisQueueHealthModule, QueueHealthIndicator } from '@kinetis/nestjs-queue/health';
import { rabbitmq } from '@kinetis/nestjs-queue/rabbitmq';
import { redis } from '@kinetis/nestjs-queue/redis';
import { sql } from '@kinetis/nestjs-queue/sql';
import { Greet, Greeter } from '../../app/greet.job.js';

const backend = process.argv[2];

function backendOf(config: ConfigService): BackendFactory {
  const setting = (name: string) => config.getOrThrow<string>(name);
  if (backend === 'redis') return redis({ url: setting('REDIS_URL'), prefix: setting('QUEUE_PREFIX') });
  if (backend === 'rabbitmq')
    return rabbitmq({ url: setting('AMQP_URL'), queuePrefix: setting('AMQP_PREFIX') });
  return sql({ url: setting('DB_URL') });
}

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    TypeOrmModule.forRoot({ type: 'postgres', url: process.env.DB_URL }),
    TerminusModule,
    KinetisQueueHealthModule,
    KinetisQueueModule.forRootAsync({
      connections: ['default'],
      inject: [ConfigService],
      useFactory: (config) => ({ default: backendOf(config) }),
      worker: {},
    }),
  ],
  providers: [Greeter, ...provideJobs(Greet)],
})
export class AppModule {}

export async function push(app: INestApplicationContext, job: Greet): Promise<string | null> {
  await app.get(HealthCheckService).check([async () => app.get(QueueHealthIndicator).workerCheck('worker')]);
  const queue = app.get(Queue);
  if (backend !== 'sql') return queue.push(job);
  return app.get(DataSource).transaction((manager) => queue.push(job, { transaction: manager }));
}
