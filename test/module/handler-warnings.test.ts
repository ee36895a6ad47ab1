import { Body, SetMetadata, UseFilters, UseGuards, UseInterceptors, UsePipes } from '@nestjs/common';
import { describe, expect, test } from 'vitest';
import { OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  defineJob,
  Handle,
  Job,
  JobHandler,
  JobSteps,
  JobSucceeded,
  OnJobEvent,
  OnJobFailed,
  provideJobs,
} from '../../lib/index.js';
import { boot } from './support/boot.js';

const Plain = defineJob('plain');
const Trial = defineJob('trial', { steps: true });
const none = () => undefined;
const guard = UseGuards({ canActivate: () => false });

function service(outer, inner = none, onClass = none) {
  @onClass
  class Billing {
    @outer
    @inner
    async charge() {}
  }
  return Billing;
}

async function warnings(providers, method = 'Billing.charge()') {
  return (await boot(providers)).log.warnings(method);
}

describe.each([
  ['a Proxy', (method) => new Proxy(method, {})],
  [
    'a function with its name',
    (method) =>
      Object.defineProperty(
        function (...args) {
          return method.apply(this, args);
        },
        'name',
        { value: method.name },
      ),
  ],
])('a handler that a decorator has replaced by %s', (_, wrap) => {
  const wrapped = (_prototype, _key, descriptor) => void (descriptor.value = wrap(descriptor.value));

  test('gets a warning if it has steps, in either order of the decorators', async () => {
    expect(await warnings([service(JobHandler(Trial), wrapped)])).toHaveLength(1);
    expect(await warnings([service(wrapped, JobHandler(Trial))])).toHaveLength(1);
  });

  test('gets a warning if a job class with steps inherits it', async () => {
    class Base {
      @Handle()
      @wrapped
      handle() {}
    }
    @Job({ steps: true })
    class Renew extends Base {}

    expect(await warnings(provideJobs(Renew), 'Renew.handle()')).toHaveLength(1);
  });

  test('gets a warning if the handler passes its steps to it', async () => {
    class Flows {
      @wrapped
      renew(_steps: JobSteps) {}

      @wrapped
      book(_order: number) {}
    }

    expect(await warnings([service(JobHandler(Trial)), Flows], 'Flows.')).toEqual([
      expect.stringContaining('renew'),
    ]);
  });

  test('gets no warning if it cannot wait', async () => {
    expect(
      await warnings([service(JobHandler(Plain), wrapped), service(OnJobFailed(Trial), wrapped)]),
    ).toEqual([]);
  });
});

test('a decorator that only adds metadata gets no warning, also in a subclass', async () => {
  class Billing extends service(JobHandler(Trial), SetMetadata('audit', true)) {}

  expect(await warnings([Billing])).toEqual([]);
});

test('a generator gets a warning, because its body never runs', async () => {
  class Billing {
    @JobHandler(Plain)
    async *charge() {}
  }

  expect(await warnings([Billing])).toHaveLength(1);
});

describe('enhancers', () => {
  test.each([
    ['guard', guard],
    ['interceptor', UseInterceptors({ intercept: none })],
    ['pipe', UsePipes({ transform: none })],
    ['filter', UseFilters({ catch: none })],
  ])('a %s on the method or its class gets a warning that names middleware', async (kind, enhancer) => {
    const expected = [expect.stringMatching(new RegExp(`${kind}.*middleware`))];

    expect(await warnings([service(JobHandler([Plain, Trial]), enhancer)])).toEqual(expected);
    expect(await warnings([service(JobHandler(Plain), none, enhancer)])).toEqual(expected);
  });

  test('so does a pipe on a parameter', async () => {
    const pipe = (prototype, key) => Body({ transform: none })(prototype, key, 0);

    expect(await warnings([service(JobHandler(Plain), pipe)])).toHaveLength(1);
  });

  test.each([
    ['@OnJobFailed()', OnJobFailed(Plain)],
    ['@OnJobEvent()', OnJobEvent(JobSucceeded)],
    ['@OnQueuedEvent()', OnQueuedEvent('paid')],
  ])('so does a guard next to %s', async (_, decorator) => {
    expect(await warnings([service(decorator, guard)])).toHaveLength(1);
  });

  test('so does a guard in a job class', async () => {
    @Job()
    class Refund {
      @guard
      handle() {}
    }

    expect(await warnings(provideJobs(Refund), 'Refund.handle()')).toHaveLength(1);
  });
});
