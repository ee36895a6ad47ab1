// @module-tag no-server
import { createRequire } from 'node:module';
import { Injectable, Scope } from '@nestjs/common';
import { ContextIdFactory, ModuleRef, NestApplicationContext, NestFactory } from '@nestjs/core';
import { Injector } from '@nestjs/core/injector/injector.js';
import { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper.js';
import { afterEach, expect, it, vi } from 'vitest';
import { Job, JobDelivery, KinetisQueueModule, memory, provideJobs, sync } from '../../lib/index.js';
import { boot as bootWith } from './support/boot.js';

const { version } = createRequire(import.meta.url)('@nestjs/core/package.json') as { version: string };

afterEach(() => {
  vi.restoreAllMocks();
  Reflect.set(ContextIdFactory, 'strategy', undefined);
});

async function boot(): Promise<void> {
  const root = {
    module: class AppModule {},
    imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
  };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  await app.close();
}

/** Nest keeps working with the collection, but nobody else recognizes it, as after a rename. */
function hide(field: string): void {
  const prototype = InstanceWrapper.prototype as unknown as { initialize(metadata: unknown): void };
  const { initialize } = prototype;
  vi.spyOn(prototype, 'initialize').mockImplementation(function (this: object, metadata) {
    initialize.call(this, metadata);
    const real = Reflect.get(this, field) as object | undefined;
    if (real === undefined) return;
    Reflect.set(this, field, new Proxy({}, { get: (_, key) => Reflect.get(real, key).bind(real) }));
  });
}

function renameMetadata(key: string): void {
  const { defineMetadata, getMetadata } = Reflect;
  const renamed = (given: unknown): unknown => (given === key ? 'renamed' : given);
  vi.spyOn(Reflect, 'defineMetadata').mockImplementation((given, ...rest) =>
    defineMetadata(renamed(given), ...rest),
  );
  vi.spyOn(Reflect, 'getMetadata').mockImplementation((given, ...rest) =>
    getMetadata(renamed(given), ...rest),
  );
}

/** Nest calls the hooks of an imported module before those of its importer, whatever they claim. */
function ignoreClaimedOrder(): void {
  vi.spyOn(NestApplicationContext.prototype, 'getModulesToTriggerHooksOn').mockImplementation(function () {
    return [...this.container.getModules().values()].toReversed();
  });
}

it.each<[string, () => unknown]>([
  ['keeps instances elsewhere', () => hide('values')],
  ['keeps transient instances elsewhere', () => hide('transientMap')],
  [
    'does not ask a context for its parent',
    () => vi.spyOn(Injector.prototype as never, 'getContextId').mockImplementation((id) => id),
  ],
  [
    'finds the context of a request elsewhere',
    () => vi.spyOn(ContextIdFactory, 'getByRequest').mockImplementation((request) => request['contextId']),
  ],
  ['ignores the place in the order of hooks that a module claims', ignoreClaimedOrder],
  ['stores @Inject() under another key', () => renameMetadata('self:paramtypes')],
  ['stores @Optional() under another key', () => renameMetadata('optional:paramtypes')],
])('fails to boot, and names the version, on a Nest that %s', async (_name, changeNest) => {
  changeNest();
  await expect(boot()).rejects.toMatchObject({
    code: 'QUEUE_CONFIGURATION',
    message: expect.stringContaining(version),
  });
});

it("checks Nest without calling the application's context strategy", async () => {
  const attach = vi.fn<() => undefined>();
  ContextIdFactory.apply({ attach });
  await boot();
  expect(attach).not.toHaveBeenCalled();
});

it('boots in a test that stubs getByRequest(), as the Nest guide to request-scoped providers does', async () => {
  const contextId = ContextIdFactory.create();
  vi.spyOn(ContextIdFactory, 'getByRequest').mockImplementation(() => contextId);
  await expect(boot()).resolves.toBeUndefined();
});

/** Makes Nest treat each record of an instance that it did not write itself with `read`, as after a change of its format. */
function changeRecords(read): void {
  const written = new WeakSet();
  const { getInstanceByContextId: get, setInstanceByContextId: set } = InstanceWrapper.prototype;
  vi.spyOn(InstanceWrapper.prototype, 'setInstanceByContextId').mockImplementation(function (
    id,
    host,
    ...rest
  ) {
    written.add(host);
    set.call(this, id, host, ...rest);
  });
  vi.spyOn(InstanceWrapper.prototype, 'getInstanceByContextId').mockImplementation(function (id, ...rest) {
    const host = this.values.get(id);
    if (host !== undefined && !written.has(host)) read(host, () => this.values.delete(id));
    return get.call(this, id, ...rest);
  });
}

it.each([
  ['accepts', () => undefined, 0],
  ['ignores', (_, forget) => forget(), 1],
  ['throws on', () => expect.unreachable(), 1],
  [
    'waits forever for',
    (host) => Object.assign(host, { isResolved: false, donePromise: new Promise(() => {}) }),
    1,
  ],
])(
  'gives a job one request-scoped instance on a Nest that %s the records of others',
  async (_, read, warnings) => {
    changeRecords(read);
    const isSame = [];
    @Injectable({ scope: Scope.REQUEST })
    class Session {}
    @Job({ inject: [Session, ModuleRef, JobDelivery] })
    class Compare {
      async handle(session, moduleRef, delivery) {
        isSame.push(session === (await moduleRef.resolve(Session, ContextIdFactory.getByRequest(delivery))));
      }
    }
    const { queue, log } = await bootWith([Session, ...provideJobs(Compare)], {
      connections: { default: sync() },
    });

    await queue.push(new Compare());

    expect(isSame).toEqual([true]);
    expect(log.warnings(version)).toHaveLength(warnings);
  },
);
