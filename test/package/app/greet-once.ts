import type { INestApplicationContext, Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Greet, Greeter } from './greet.job.js';

type Push = (app: INestApplicationContext, job: Greet) => Promise<string | null>;

/** Pushes one job, waits until the worker has run it, and returns what it did. */
export async function greetOnce(app: INestApplicationContext, push: Push): Promise<string> {
  const id = await push(app, new Greet('Ada', new Date('2026-01-02T03:04:05.678Z')));
  if (!/^[0-9a-f]{32}$/.test(String(id))) throw new Error(`Expected the id of the job, but got ${id}.`);
  const greeter = app.get(Greeter);
  const deadline = Date.now() + 30_000;
  while (greeter.greeted.length === 0) {
    if (Date.now() > deadline) throw new Error('The job did not run within 30 seconds.');
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  return greeter.greeted.join('; ');
}

export async function main(module: Type, push: Push): Promise<void> {
  const app = await NestFactory.createApplicationContext(module, { logger: ['error', 'warn'] });
  console.log(await greetOnce(app, push));
  await app.close();
}
