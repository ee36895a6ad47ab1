// Runs one job on the connection that the environment describes. The package checks bundle this file.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Job, KinetisQueueModule, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';

let finish;
const finished = new Promise((resolve) => (finish = resolve));

class Greet {
  handle() {
    finish('The job ran.');
  }
}
Job({ name: 'greet' })(Greet);

class AppModule {}
Module({ imports: [KinetisQueueModule.forRoot({ worker: {} })], providers: provideJobs(Greet) })(AppModule);

async function main() {
  if (process.env.DB_URL) await migrateSqlQueue({ url: process.env.DB_URL });
  const app = await NestFactory.createApplicationContext(AppModule, {
    logger: ['error'],
    abortOnError: false,
  });
  await app.get(Queue).push(new Greet());
  console.log(await finished);
  await app.close();
}

setTimeout(() => process.exit(1), 60_000).unref();
void main();
