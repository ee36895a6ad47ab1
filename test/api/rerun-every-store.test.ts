import { expect, it } from 'vitest';
import { connectQueue, Job, type QueueBackend } from '../../lib/index.js';
import { eventually } from '../support/eventually.js';
import { intercepted } from '../support/feature-fixture.js';
import { describeOnEachSite } from '../support/feature-sites.js';
import { LogLines } from '../support/log-lines.js';
import { BAD, CORRECTED, GOOD, openMailer } from '../support/rerun.js';

class Greet {
  constructor(readonly name?: string) {}
}
Job({ args: ['name'], queue: 'greetings', track: { args: true } })(Greet);

describeOnEachSite('rerun()', (servers, backend) => {
  it.skipIf(backend === 'sqs')('gives a failed member new arguments, and completes its batch', async () => {
    const { admin, queue, Mail, start, listed, sent } = await openMailer(servers);
    await start();
    const batch = await queue.batch([new Mail({ to: BAD, subject: 'Hi' })]);
    const [id] = batch.ids;
    await listed(id);
    expect(await admin.rerun(id, CORRECTED)).toBe(id);
    await eventually('the end of the batch', async () => (await batch.status()).state === 'succeeded');
    expect(sent).toMatchObject([{ id, to: GOOD, subject: 'Hi' }]);
  });

  it.for([{}, { uniqueKey: 'a' }])(
    'copies a job with %j as soon as it has succeeded',
    async (options, context) => {
      // Only a backend that is its own state store has jobs without a record.
      const isOwn = servers.jobs === servers.state;
      const sharedWith = (backend: QueueBackend, stateStore?: true | string) => () =>
        intercepted(backend, { close: async () => undefined, featureOptions: { stateStore } });
      const client = await connectQueue(
        {
          default: sharedWith(servers.jobs, isOwn || 'state'),
          ...(!isOwn && { state: sharedWith(servers.state) }),
        },
        { logger: new LogLines() },
      );
      context.onTestFinished(() => client.close());
      const { admin, queue } = client;
      client.handle(Greet, () => undefined);
      await client.workers.start();
      const id = await queue.push(new Greet(), { ...options, metadata: { tenant: 'acme' } });
      await queue.job(id).result();
      const copy = queue.job(await admin.rerun(id));
      await copy.result();
      expect(await copy.details()).toMatchObject({ args: {}, metadata: { tenant: 'acme' } });
    },
  );
});
