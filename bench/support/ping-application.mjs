// An application with one job, which only reports when it started.
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { Handle, Job, KinetisQueueModule, provideJobs, Queue } from '../../dist/lib/index.js';

export class Ping {
  static onHandled = () => process.send?.(String(process.hrtime.bigint()));

  constructor(n) {
    this.n = n;
  }

  handle() {
    Ping.onHandled();
  }
}
Job({ name: 'bench.ping' })(Ping);
Handle()(Ping.prototype, 'handle', Object.getOwnPropertyDescriptor(Ping.prototype, 'handle'));

/** The module of an application over a backend. `others` are its other connections. */
export function moduleOver(backend, options = {}, others = {}) {
  class BenchModule {}
  return {
    module: BenchModule,
    imports: [KinetisQueueModule.forRoot({ connections: { default: backend, ...others }, ...options })],
    providers: provideJobs(Ping),
  };
}

export async function applicationOver(backend, options, others) {
  const app = await NestFactory.createApplicationContext(moduleOver(backend, options, others), {
    logger: false,
  });
  return { app, queue: app.get(Queue) };
}
