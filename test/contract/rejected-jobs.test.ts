// @module-tag no-server
import type { Provider } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { expect, onTestFinished, test } from 'vitest';
import type { BackendFactory } from '../../lib/contract/index.js';
import {
  ClearableQueue,
  Job,
  KinetisQueueModule,
  memory,
  provideJobs,
  Queue,
  sync,
} from '../../lib/index.js';
import { sqs } from '../../lib/sqs.js';
import { mentions } from '../support/mentions.js';
import { connectionCounter } from '../support/network/connection-counter.js';
import { LabelledJob } from '../support/worker/worker-fixture.js';

async function boot(backend: BackendFactory, providers: Provider[] = []) {
  const imports = [KinetisQueueModule.forRoot({ connections: { default: backend } })];
  const app = await (await Test.createTestingModule({ imports, providers }).compile()).init();
  onTestFinished(() => app.close());
  return app;
}

function errorWith(code: string, ...facts: (string | number)[]): object {
  return { code, message: expect.stringMatching(mentions(...facts)) };
}

test('two jobs with one name fail the boot', async () => {
  @Job({ name: 'mail.send', backoff: 0 })
  class SendMail extends LabelledJob {}
  @Job({ name: 'mail.send', backoff: 0 })
  class SendNewsletter extends LabelledJob {}
  await expect(boot(memory(), provideJobs(SendMail, SendNewsletter))).rejects.toMatchObject(
    errorWith('JOB_DECLARATION', 'SendMail', 'SendNewsletter', 'mail.send'),
  );
});

test('a job above 1 MiB is rejected on SQS', async () => {
  const endpoint = `http://${(await connectionCounter()).host}`;
  const credentials = { accessKeyId: 'test', secretAccessKey: 'test' };
  const app = await boot(sqs({ endpoint, region: 'us-east-1', credentials }));
  const pushed = app.get(Queue).push(new LabelledJob('x'.repeat(2 ** 20)));
  await expect(pushed).rejects.toMatchObject(errorWith('INVALID_QUEUE_ARGUMENT', 2 ** 20));
});

test('a unique key on a later step of a chain is rejected', async () => {
  const job = new LabelledJob('a');
  const pushed = (await boot(memory())).get(Queue).chain([job, { job, uniqueKey: 'a' }]);
  await expect(pushed).rejects.toMatchObject(errorWith('INVALID_QUEUE_ARGUMENT', 'uniqueKey'));
});

test('ClearableQueue cannot be resolved on a backend that cannot clear', async () => {
  const app = await boot(sync());
  await expect(app.resolve(ClearableQueue)).rejects.toMatchObject({ code: 'QUEUE_NOT_CLEARABLE' });
});
