// @module-tag no-server
import { Injectable } from '@nestjs/common';
import { describe, expect, test, vi } from 'vitest';
import {
  DeferJobException,
  defineJob,
  Handle,
  InjectQueue,
  Job,
  JobHandler,
  KinetisQueueModule,
  memory,
  provideJobs,
  provideSchedules,
  type Queue,
} from '../../lib/index.js';
import { mentions } from '../support/mentions.js';
import { boot } from './support/boot.js';
import { Journal, Note } from './support/jobs.js';

const NOTES = [Journal, ...provideJobs(Note)];
const note = new Note('a');

describe.each([
  [{ attempts: 3 }, ['maxAttempts', 'backoff', 'seconds']],
  [{ delay: 5_000 }, ['delaySeconds', 'milliseconds']],
  [{ jobId: 'a' }, ['uniqueKey', 'find']],
  [{ timeout: 5_000 }, ['timeoutSeconds', 'milliseconds']],
  [{ backoff: { type: 'exponential', delay: 5_000 } }, ['{ base: 5 }', 'milliseconds']],
  [{ backoff: { delay: 5_000 } }, ['{ base: 5 }', 'milliseconds']],
  [{ repeat: { every: 5_000 } }, ['provideSchedules()', 'everySeconds']],
  [{ removeOnFail: 100 }, ['failedJobs']],
  [{ deduplication: { id: 'a' } }, ['uniqueKey', 'debounce', 'seconds']],
])("BullMQ's job option %j gets its native spelling", (options: object, facts) => {
  test('in every kind of push', async () => {
    const { queue } = await boot(NOTES);
    for (const push of [
      () => queue.push(note, options),
      () => queue.pushMany([note], options),
      () => queue.pushMany([{ job: note, ...options }]),
      () => queue.chain([note, note], options),
      () => queue.batch([note], options),
      () => queue.flow({ first: { job: note, ...options } }),
    ])
      await expect(async () => push()).rejects.toThrow(mentions(...facts));
  });

  test('in the declaration of a job', () => {
    expect(() => Job(options)(class Send {})).toThrow(mentions(...facts));
    expect(() => defineJob('send', options)).toThrow(mentions(...facts));
  });
});

test('so does an option on a chain in a batch', async () => {
  const { queue } = await boot(NOTES);
  const push = async () => queue.batch([{ chain: [note], delay: 5_000 }]);
  await expect(push).rejects.toThrow(mentions('delaySeconds', 'step'));
});

test.each([
  [{ pattern: '0 3 * * *' }, 'Use cron'],
  [{ every: 5_000 }, 'milliseconds'],
  [{ cron: '0 3 * * *', limit: 3 }, 'Use maxRuns'],
])("a schedule with BullMQ's %j gets its native spelling", async (options, fact) => {
  const declare = async () =>
    boot([...NOTES, ...provideSchedules({ name: 'a', job: () => note, ...options })]);
  await expect(declare).rejects.toThrow(mentions(fact));
});

test("BullMQ's options of a module, a worker and a processor get their native spelling", async () => {
  const forRoot = (options: object) => () => KinetisQueueModule.forRoot(options);
  expect(forRoot({ defaultJobOptions: { attempts: 3 } })).toThrow(mentions('maxAttempts', 'seconds'));
  expect(forRoot({ connection: { port: 6379 } })).toThrow(mentions('connections', 'redis'));
  const worker: object = { lockDuration: 30_000 };
  await expect(boot(NOTES, { connections: { default: memory() }, worker })).rejects.toThrow(
    mentions('leaseSeconds', 'milliseconds'),
  );
  const options: object = { concurrency: 5 };
  const declare = () => {
    class Processor {
      @JobHandler(Note, options)
      run(): void {}
    }
    return Processor;
  };
  expect(declare).toThrow(mentions('worker'));
});

test('@InjectQueue() with the name of a queue says how to choose a queue', async () => {
  @Injectable()
  class Signup {
    constructor(@InjectQueue('mail') readonly queue: Queue) {}
  }
  await expect(boot([Signup])).rejects.toThrow(mentions('BullMQ', "@Job({ queue: 'mail' })"));
});

test('so does one on a parameter of handle(), and it advises no invalid name', async () => {
  @Job()
  class Signup {
    @Handle()
    handle(@InjectQueue('mail:send') _queue: Queue): void {}
  }
  const error = await boot(provideJobs(Signup)).catch((thrown) => thrown);
  expect(error.message).toMatch(mentions('Signup', 'BullMQ', '@Job({ queue:'));
  expect(error.message).not.toContain("queue: 'mail:send'");
});

test.each([
  [0.25, new Error('down'), 'job.threw', '0.25 seconds'],
  [1, new Error('down'), 'job.threw', '1 second'],
  [5_000, new Error('down'), 'job.threw', '83 minutes'],
  [30_000, new Error('down'), 'job.threw', '8.3 hours'],
  [300_000, new Error('down'), 'job.threw', '3.5 days'],
  [0, new DeferJobException(5_000, 'busy'), 'job.deferred', '83 minutes'],
])('with the backoff %d and %s, the message of %s says %s', async (backoff, error, event, wait) => {
  @Job({ maxAttempts: 2, backoff })
  class Send {
    @Handle()
    handle(): void {
      throw error;
    }
  }
  const { queue, log } = await boot(provideJobs(Send), { connections: { default: memory() }, worker: true });
  await queue.push(new Send());
  await vi.waitFor(() => expect(log.event(event)[0]?.['msg']).toMatch(mentions(wait, error.message)), 10_000);
});
