import type { INestApplicationContext } from '@nestjs/common';
import { pushInApplication } from './app.module.js';
import { Greet, Greeter } from './greet.job.js';

/** Pushes one job, waits until the worker has run it, and returns what it did. */
export async function greetOnce(app: INestApplicationContext): Promise<string> {
  const id = await pushInApplication(app, new Greet('Ada', new Date('2026-01-02T03:04:05.678Z')));
  if (!/^[0-9a-f]{32}$/.test(id)) throw new Error(`Expected the id of the job, but got ${String(id)}.`);
  const greeter = app.get(Greeter);
  const deadline = Date.now() + 30_000;
  while (greeter.greeted.length === 0) {
    if (Date.now() > deadline) throw new Error('The job did not run within 30 seconds.');
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  return greeter.greeted.join('; ');
}
