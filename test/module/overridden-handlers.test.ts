// @module-tag no-server
import { Scope } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { expect, test, vi } from 'vitest';
import { KinetisQueueListenersModule, OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  defineJob,
  Job,
  JobHandler,
  JobSucceeded,
  OnJobEvent,
  OnJobFailed,
  provideJobs,
} from '../../lib/index.js';
import { drain, runJob } from '../../lib/testing.js';
import { boot, provider } from './support/boot.js';

const Send = defineJob('send');

class MailService {
  @JobHandler(Send)
  send() {}

  @OnJobFailed(Send)
  alert() {}

  @OnJobEvent(JobSucceeded)
  count() {}

  @OnQueuedEvent('registered')
  welcome(_name: string) {}
}

const mocked = (mock, token = MailService) => ({
  override: (builder) => builder.overrideProvider(token).useValue(mock),
});

test.each([
  ['useValue', (by, send) => by.useValue({ send })],
  ['useFactory', (by, send) => by.useFactory({ factory: () => ({ send }) })],
  [
    'useClass',
    (by, send) =>
      by.useClass(
        class {
          send = send;
        },
      ),
  ],
])('the mock of %s() handles the jobs of the provider that it overrides', async (_, use) => {
  for (const scope of [Scope.DEFAULT, Scope.REQUEST]) {
    const send = vi.fn();
    const { app } = await boot([{ provide: MailService, useClass: MailService, scope }], {
      override: (builder) => use(builder.overrideProvider(MailService), send),
    });

    expect((await runJob(app, new Send(1))).outcome).toBe('acked');
    expect(send.mock.calls).toMatchObject([[{ data: 1 }, { name: 'send' }]]);
  }
});

test.each([
  ['a class under another token', { provide: 'MAIL', useClass: MailService }],
  ['a value', { provide: 'MAIL', useValue: new MailService() }],
  ['a factory', { provide: MailService, useFactory: () => new MailService() }],
])('a mock can override %s in a dynamic module', async (_, declared) => {
  const send = vi.fn();
  const imports = [{ module: class MailModule {}, providers: [declared] }];
  const { app } = await boot([], { imports, ...mocked({ send }, declared.provide) });

  await runJob(app, new Send());

  expect(send).toHaveBeenCalledOnce();
});

test('a mock without the handler fails the job with an error that names the method', async () => {
  const { app, log } = await boot([MailService], mocked({}));

  expect((await runJob(app, new Send())).error.message).toContain('MailService.send()');
  expect(log.event('worker.observer-failed')).toEqual([]);
});

test('a mock also gets failures and events', async () => {
  const mock = {
    send: vi.fn().mockRejectedValue(new Error('down')),
    alert: vi.fn(),
    count: vi.fn(),
    welcome: vi.fn(),
  };
  const imports = [EventEmitterModule.forRoot(), KinetisQueueListenersModule];
  const { app, queue } = await boot([MailService], { imports, ...mocked(mock) });

  await queue.push(new Send());
  await app.get(EventEmitter2).emitAsync('registered', 'Ada');
  await drain(app);

  expect(mock.alert).toHaveBeenCalledOnce();
  expect(mock.welcome.mock.calls).toEqual([['Ada']]);
  expect(mock.count).toHaveBeenCalledOnce();
});

test('a handler that the test adds takes precedence over a mock', async () => {
  const [send, added] = [vi.fn(), vi.fn()];
  const { app } = await boot([MailService, provider(JobHandler(Send), added)], mocked({ send }));

  await runJob(app, new Send());

  expect(added).toHaveBeenCalledOnce();
  expect(send).not.toHaveBeenCalled();
});

test('a substitute that a module declares takes no jobs, and the boot says so', async () => {
  const send = vi.fn();
  const { app, queue, log } = await boot([{ provide: MailService, useValue: { send } }]);

  await queue.push(new Send());
  await drain(app);

  expect(send).not.toHaveBeenCalled();
  expect(log.warnings('MailService.send()')).toHaveLength(1);
});

test('useMocker() provides the parameters of handle(), without a warning about the handlers of the mock', async () => {
  @Job({ inject: [MailService] })
  class Notify {
    handle(mails) {
      mails.send();
    }
  }
  const send = vi.fn();
  const override = (builder) => builder.useMocker((token) => (token === MailService ? { send } : undefined));
  const { app, log } = await boot(provideJobs(Notify), { override });

  await runJob(app, new Notify());

  expect(send).toHaveBeenCalledOnce();
  expect(log.warnings()).toEqual([]);
});
