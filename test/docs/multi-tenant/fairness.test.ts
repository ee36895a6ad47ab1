// @module-tag no-server
import { Injectable } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Handle, Job, KinetisQueueModule, memory, provideJobs, Queue } from '@kinetis/nestjs-queue';
import { migrateSqlQueue } from '@kinetis/nestjs-queue/sql';
import { drain } from '@kinetis/nestjs-queue/testing';
import { expect, onTestFinished, test, vi } from 'vitest';
import { deferred, waitFor } from '../../support/eventually.js';
import { currentTenant } from './current-tenant.js';
import { ExportOrders, Reports } from './exports.js';

async function started(module: TestingModule): Promise<TestingModule> {
  module.useLogger(false);
  onTestFinished(() => module.close());
  return module.init();
}

test('a tenant does not wait for the backlog of another', async () => {
  const tenants: string[] = [];
  const reports = { exportOrders: (tenant: string) => tenants.push(tenant) };
  const app = await started(
    await Test.createTestingModule({
      imports: [KinetisQueueModule.forRoot({ connections: { default: memory() } })],
      providers: [{ provide: Reports, useValue: reports }, ...provideJobs(ExportOrders)],
    }).compile(),
  );
  await app.get(Queue).pushMany(Array.from({ length: 120 }, () => new ExportOrders('big', '2030-01')));
  await app.get(Queue).push(new ExportOrders('small', '2030-01'));
  await drain(app);
  expect(tenants.slice(0, 3)).toEqual(['big', 'small', 'big']);
});

@Injectable()
class Gate {
  readonly open = deferred();
  readonly started: string[] = [];
}

@Job({ group: () => currentTenant.getStore() })
class Wait {
  constructor(readonly name: string) {}

  @Handle()
  async handle(gate: Gate): Promise<void> {
    gate.started.push(this.name);
    await gate.open.promise;
  }
}

test('a tenant gets no more than its slots, and the rest of its jobs spend no attempt', async () => {
  const app = await started(
    await Test.createTestingModule({
      imports: [
        KinetisQueueModule.forRoot({
          connections: { default: memory({ limits: { default: { perGroup: { concurrency: 2 } } } }) },
          worker: { concurrency: 10 },
        }),
      ],
      providers: [Gate, ...provideJobs(Wait)],
    }).compile(),
  );
  const gate = app.get(Gate);
  const queue = app.get(Queue);
  for (const name of ['a1', 'a2', 'a3', 'b1']) {
    await currentTenant.run(name.slice(0, 1), () => queue.push(new Wait(name)));
  }
  await waitFor('the others', () => gate.started.length === 3);
  expect([...gate.started].sort()).toEqual(['a1', 'a2', 'b1']);
  gate.open.resolve();
  await waitFor('the third of a', () => gate.started.includes('a3'));
  expect((await queue.counts('default')).failed).toBe(0);
});

test('a tenant with a connection of its own shares no store with the others', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kinetis-queue-test-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  vi.stubEnv('QUEUE_FOLDER', folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const tenant of ['shared', 'acme', 'globex']) {
    await migrateSqlQueue({ driver: 'sqlite', file: join(folder, `${tenant}.sqlite`) });
  }
  const { ConnectionsModule, TenantQueues } = await import('./tenant-connections.js');
  const app = await started(await Test.createTestingModule({ imports: [ConnectionsModule] }).compile());
  const queues = app.get(TenantQueues);
  await queues.of('acme').push(new Wait('1'));
  await queues.of('somebody').push(new Wait('2'));
  await queues.of('anybody').push(new Wait('3'));
  const sizes = await Promise.all(
    ['acme', 'globex', 'somebody'].map((tenant) => queues.of(tenant).size('default')),
  );
  expect(sizes).toEqual([1, 0, 2]);
});
