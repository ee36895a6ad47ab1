// @module-tag no-server
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test } from 'vitest';
import { Handle, Job, JobDelivery, KinetisQueueModule, memory, provideJobs, Queue } from '../../lib/index.js';
import { drain, runJob } from '../../lib/testing.js';

@Job({ steps: true, maxAttempts: 3, backoff: 0 })
class FailsTwice {
  constructor(readonly pause: 'pauseGroup' | 'pauseQueue' | null) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<void> {
    await delivery.steps.run('call', async ({ attempt }) => {
      if (this.pause) await delivery[this.pause]({ seconds: 60 });
      if (attempt < 3) throw new Error('Down.');
    });
  }
}

async function open() {
  const limits = { listed: { concurrency: 1 }, rated: { rate: { max: 1, perSeconds: 60 } } };
  const app = await Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory({ limits, stateStore: true }) } })],
    providers: [...provideJobs(FailsTwice)],
  }).compile();
  onTestFinished(() => app.close());
  app.useLogger(false);
  return app.init();
}

test('drain() lists one outcome for a job whose step is retried without a limit', async () => {
  const app = await open();
  await app.get(Queue).push(new FailsTwice(null));
  expect(await drain(app)).toMatchObject([{ outcome: 'acked' }]);
});

test.for([
  ['acked', {}, null],
  ['acked', { group: 'a' }, null],
  ['acked', { queue: 'listed' }, null],
  ['deferred', { queue: 'rated' }, null],
  ['deferred', { group: 'a' }, 'pauseGroup'],
  ['deferred', { queue: 'listed' }, 'pauseQueue'],
] as const)(
  'runJob() is %s after the retry of a step, with %j and the pause %s',
  async ([outcome, options, pause]) => {
    expect(await runJob(await open(), new FailsTwice(pause), options)).toMatchObject({ outcome });
  },
);
