// @module-tag no-server
import {
  applyDecorators,
  Body,
  Post,
  SetMetadata,
  UseFilters,
  UseGuards,
  UseInterceptors,
  UsePipes,
} from '@nestjs/common';
import { describe, expect, test, vi } from 'vitest';
import { OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  defineJob,
  Handle,
  Job,
  JobDeclarationException,
  JobHandler,
  JobSteps,
  JobSucceeded,
  OnJobEvent,
  OnJobFailed,
  provideJobs,
} from '../../lib/index.js';
import { FunctionHandlers } from '../../lib/jobs/function-handlers.js';
import { jobDefinition } from '../../lib/jobs/index.js';
import { runJob } from '../../lib/testing.js';
import { boot, provider } from './support/boot.js';

const Plain = defineJob('plain');
const Trial = defineJob('trial', { steps: true });
const Traced = defineJob('traced', { steps: { allowDecorators: true } });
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

async function expectRejected(providers, method = 'Billing.charge()', options = {}) {
  const message = expect.stringContaining(method);
  await expect(boot(providers, options)).rejects.toMatchObject({ code: 'JOB_DECLARATION', message });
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

  test('is rejected if it has steps, in either order of the decorators', async () => {
    await expectRejected([service(JobHandler(Trial), wrapped)]);
    await expectRejected([service(wrapped, JobHandler(Trial))]);
  });

  test('is rejected if a job class with steps inherits it', async () => {
    class Base {
      @Handle()
      @wrapped
      handle() {}
    }
    @Job({ steps: true })
    class Renew extends Base {}

    await expectRejected(provideJobs(Renew), 'Renew.handle()');
  });

  test('is rejected if the handler passes its steps to it', async () => {
    class Flows {
      @wrapped
      book(_order: number) {}

      @wrapped
      renew(_steps: JobSteps) {}
    }
    @Job({ steps: true })
    class Renew extends Flows {
      handle() {}
    }

    await expectRejected([service(JobHandler(Trial)), Flows], 'Flows.renew()');
    await expectRejected(provideJobs(Renew), 'Flows.renew()');
    await boot([service(JobHandler(Traced)), Flows]);
  });

  test('runs with allowDecorators, which applies only to its own job', async () => {
    const { app } = await boot([service(JobHandler(Traced), wrapped)]);

    expect(await runJob(app, new Traced())).toMatchObject({ outcome: 'acked' });
    await expectRejected([service(JobHandler([Traced, Trial]), wrapped)]);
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

test('a spy on a handler with steps is not a decorator', async () => {
  const Billing = service(JobHandler(Trial));
  vi.spyOn(Billing.prototype, 'charge');

  expect(await warnings([Billing])).toEqual([]);
});

describe.each([
  ['a generator', function* () {}],
  ['an async generator', async function* () {}],
])('%s', (_, generator) => {
  const replaced = (_prototype, _key, descriptor) => void (descriptor.value = generator);
  const hidden = async () => generator();

  test.each([
    ['a handler', JobHandler(Plain)],
    ['a handler of chunks', JobHandler(Plain, { chunk: { size: 2 } })],
    ['@OnJobFailed()', OnJobFailed(Plain)],
    ['@OnJobEvent()', OnJobEvent(JobSucceeded)],
    ['@OnQueuedEvent()', OnQueuedEvent('paid')],
  ])('fails the boot as %s', (_role, decorator) => expectRejected([service(decorator, replaced)]));

  test('fails the boot as the handler of a job class, or as middleware', async () => {
    @Job()
    class Import {
      @replaced
      handle() {}

      @replaced
      use() {}
    }

    await expectRejected(provideJobs(Import), 'Import.handle()');
    await expectRejected([Import], 'Import.use()', { middleware: [Import] });
  });

  test.each([
    ['a handler', JobHandler(Plain), hidden],
    ['an entry of a chunk', JobHandler(Plain, { chunk: { size: 2 } }), () => [hidden()]],
  ])('fails the attempt if it is hidden in %s', async (_role, decorator, run) => {
    const { app } = await boot([provider(decorator, run)]);

    expect(await runJob(app, new Plain())).toMatchObject({ error: { code: 'JOB_DECLARATION' } });
  });

  test.each([
    ['a step', (steps) => steps.run('a', generator)],
    ['a wrapped step', (steps) => steps.run('a', hidden)],
    ['an undo', (steps) => steps.run('a', none, { undo: generator })],
  ])('fails the job as %s', async (_role, run) => {
    const { app } = await boot([provider(JobHandler(Trial), (_job, { steps }) => run(steps).catch(none))]);

    expect(await runJob(app, new Trial())).toMatchObject({
      outcome: 'failed',
      error: { code: 'INVALID_STEP' },
    });
  });

  test('is rejected as a function of a worker without Nest', () => {
    const handlers = new FunctionHandlers();

    expect(() => handlers.add(jobDefinition(Plain), generator, {})).toThrow(JobDeclarationException);
    expect(() => handlers.add(jobDefinition(Plain), none, { onFailed: generator })).toThrow(
      JobDeclarationException,
    );
  });
});

test('a handler may return an iterator of another kind', async () => {
  const { app } = await boot([provider(JobHandler(Plain), () => [1].values())]);

  expect(await runJob(app, new Plain())).toMatchObject({ outcome: 'acked' });
});

describe('enhancers', () => {
  test.each([
    ['guard', guard],
    ['interceptor', UseInterceptors({ intercept: none })],
    ['pipe', UsePipes({ transform: none })],
    ['filter', UseFilters({ catch: none })],
  ])(
    'a %s is rejected on the method, and gets a warning if it may be meant for requests',
    async (kind, enhancer) => {
      const expected = [expect.stringMatching(new RegExp(`${kind}.*middleware`))];

      await expectRejected([service(JobHandler(Plain), enhancer)]);
      expect(
        await warnings([service(JobHandler([Plain, Trial]), applyDecorators(Post(), enhancer))]),
      ).toEqual(expected);
      expect(await warnings([service(JobHandler(Plain), none, enhancer)])).toEqual(expected);
    },
  );

  test('a pipe on a parameter gets a warning', async () => {
    const pipe = (prototype, key) => Body({ transform: none })(prototype, key, 0);

    expect(await warnings([service(JobHandler(Plain), pipe)])).toHaveLength(1);
  });

  test.each([
    ['@OnJobFailed()', OnJobFailed(Plain)],
    ['@OnJobEvent()', OnJobEvent(JobSucceeded)],
    ['@OnQueuedEvent()', OnQueuedEvent('paid')],
  ])('a guard next to %s is rejected', (_, decorator) => expectRejected([service(decorator, guard)]));

  test('a guard on a job class is rejected', async () => {
    @Job()
    @guard
    class Refund {
      handle() {}
    }

    await expectRejected(provideJobs(Refund), 'Refund.handle()');
  });
});
