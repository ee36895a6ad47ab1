// @module-tag no-server
import { Injectable } from '@nestjs/common';
import { expect, it, onTestFinished } from 'vitest';
import { OnQueuedEvent } from '../../../lib/event-emitter.js';
import { memory } from '../../../lib/index.js';
import { QueueAdmin } from '../../../lib/api/index.js';
import { start } from '../../listeners/support/application.js';
import { waitFor } from '../../support/eventually.js';

@Injectable()
class Greetings {
  @OnQueuedEvent('user.registered', { track: true })
  greet(name: string): string {
    return `Hello, ${name}`;
  }
}

it('a queued listener with `track` appears in the history with its result', async () => {
  const { app, emitter, queue } = await start([Greetings], {
    connections: { default: memory({ stateStore: true }) },
  });
  onTestFinished(() => app.close());
  await emitter.emitAsync('user.registered', 'Ada');
  const { history } = new QueueAdmin(queue);
  const status = await waitFor('the job', async () => (await history.list({ queue: 'default' })).jobs[0]);
  expect(status).toMatchObject({ name: 'Greetings.greet', result: 'Hello, Ada' });
});

it('a queued listener with `track` does not boot without a state store', async () => {
  await expect(start([Greetings])).rejects.toMatchObject({ code: 'QUEUE_CONFIGURATION' });
});
