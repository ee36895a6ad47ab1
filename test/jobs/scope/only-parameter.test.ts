// @module-tag no-server
import { Inject, Injectable, type InjectionToken, type Provider, Scope } from '@nestjs/common';
import { ContextIdFactory, ModuleRef, REQUEST } from '@nestjs/core';
import { describe, expect, it } from 'vitest';
import { JobDelivery } from '../../../lib/jobs/index.js';
import { listJob } from '../../../lib/jobs/scope/index.js';
import { hostsByContext, ProviderIndex } from '../../../lib/jobs/scope/nest-container.js';
import { aModule, cleanUpAfterEach, define, start } from './application.js';

@Injectable()
class Clock {}

@Injectable({ scope: Scope.REQUEST })
class UnitOfWork {
  disposals = 0;

  [Symbol.dispose](): void {
    this.disposals += 1;
  }
}

class Echo {
  handle(...args: unknown[]): unknown[] {
    return args;
  }
}

/** What `handle()` gets of providers that stand in another module, between two that have the same token. */
async function argumentsOf(inject: InjectionToken[], ...providers: Provider[]): Promise<unknown[]> {
  const stranger = () => aModule('Stranger', { providers: [{ provide: UnitOfWork, useValue: 'strange' }] });
  const imports = [aModule('Shared', { providers, exports: providers })];
  const feature = aModule('Feature', { imports, providers: [listJob(define(Echo, { inject }))] });
  return (await start(stranger(), feature, stranger())).deliver<unknown[]>(Echo);
}

describe('the only request-scoped parameter', () => {
  cleanUpAfterEach();

  it('comes from its own module, keeps its position, and is disposed', async () => {
    const args = await argumentsOf([Clock, UnitOfWork, JobDelivery], Clock, UnitOfWork);
    expect(args).toEqual([expect.any(Clock), { disposals: 1 }, expect.any(JobDelivery)]);
  });

  it('leaves no REQUEST in the container, though it never asked for one', async () => {
    const providers = [UnitOfWork, listJob(define(Echo, { inject: [JobDelivery, UnitOfWork] }))];
    const application = await start(aModule('Feature', { providers }));
    const [delivery] = await application.deliver<[JobDelivery]>(Echo);
    const context = ContextIdFactory.getByRequest(delivery);
    const requests = new ProviderIndex(application.modules).find(REQUEST);
    expect(requests.map((request) => hostsByContext(request)?.has(context))).toEqual([false]);
  });

  it('shares its instances with the injector, even while its constructor runs', async () => {
    @Injectable()
    class Service {
      readonly resolved: Promise<unknown[]>;

      constructor(
        readonly work: UnitOfWork,
        delivery: JobDelivery,
        moduleRef: ModuleRef,
      ) {
        const context = ContextIdFactory.getByRequest(delivery);
        this.resolved = Promise.all([Service, UnitOfWork].map((token) => moduleRef.resolve(token, context)));
      }
    }
    class Resolve {
      async handle(service: Service): Promise<unknown[]> {
        return [service, ...(await service.resolved)];
      }
    }
    const providers = [Service, UnitOfWork, listJob(define(Resolve, { inject: [Service] }))];
    const application = await start(aModule('Feature', { providers }));
    // Some versions of Nest look up the dependencies only in the first delivery.
    for (let round = 0; round < 2; round += 1) {
      const [service, resolved, work] = await application.deliver<[Service, Service, UnitOfWork]>(Resolve);
      expect(resolved).toBe(service);
      expect(work).toBe(service.work);
      expect(work.disposals).toBe(1);
    }
  });

  it('gets its injected properties', async () => {
    @Injectable({ scope: Scope.REQUEST })
    class Service {
      @Inject(Clock) clock!: Clock;
    }
    expect(await argumentsOf([Service], Service, Clock)).toEqual([{ clock: expect.any(Clock) }]);
  });

  it('may be a factory that returns null', async () => {
    const user = { provide: 'user', scope: Scope.REQUEST, useFactory: () => null };
    expect(await argumentsOf(['user'], user)).toEqual([null]);
  });

  it('works alongside an async provider', async () => {
    const late = { provide: 'late', useValue: Promise.resolve(7) };
    expect(await argumentsOf(['late', UnitOfWork], late, UnitOfWork)).toEqual([7, { disposals: 1 }]);
  });
});
