// @module-tag no-server
import { once } from 'node:events';
import { BullModule, getQueueToken } from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { type Queue, Worker } from '../../lib/bullmq.js';
import { QueueDashboardModule } from '../../lib/dashboard.js';
import { connectQueue, defineJob, memory, QueueConfigurationException } from '../../lib/index.js';
import { switchNestForTest } from './support/nest-switch.js';
import { useSite } from './support/program.js';

beforeEach(switchNestForTest);
const sqlite = useSite('sqlite');

async function start(queues: { name: string; connection?: object }[], options = {}) {
  const module = await Test.createTestingModule({
    imports: [
      QueueDashboardModule.register({ allowAnonymous: true, ...options }),
      BullModule.forRoot({ connection: sqlite.connection }),
      BullModule.registerQueue(...queues),
    ],
  }).compile();
  const app = module.createNestApplication({ logger: false, forceCloseConnections: true });
  await app.listen(0, '127.0.0.1');
  onTestFinished(() => app.close());
  const get = (query: string) => app.getUrl().then((url) => fetch(`${url}/queues?${query}`));
  const read = async (query: string) => (await get(query)).text();
  return { queue: app.get<Queue>(getQueueToken(queues[0].name)), get, read };
}

test("the dashboard finds a job of BullModule by its id and shows its data, also after the queue's last job", async () => {
  const { queue, read } = await start([{ name: 'mail' }]);
  await queue.add('welcome', { to: 'ann@example.com' }, { jobId: 'order-1' });
  expect(await read('page=queue&queue=mail&state=ready')).toMatch(/order-1.*ann@example.com/);
  const worker = new Worker('mail', async () => 1, { connection: sqlite.connection });
  await once(worker, 'completed');
  await worker.close();
  const [id] = /id=[0-9a-f]{32}/.exec(await read('page=search&text=order-1')) ?? [];
  expect(await read(`page=job&${id}`)).toMatch(/>order-1<.*ann@example.com/s);
});

test('a native job stays hidden although it has the metadata of such a job', async () => {
  const { queue, read } = await start([{ name: 'mixed' }]);
  const client = await connectQueue(sqlite.connection, { logger: false });
  onTestFinished(() => client.close());
  const { job } = await client.admin.explain((await queue.add('welcome', { to: 'ann' })).id);
  expect(job.args).toEqual({ data: { to: 'ann' } });
  const id = await client.queue.push(new (defineJob('reset'))({ token: 'hunter2' }), {
    metadata: job.metadata,
  });
  const page = await read(`page=job&id=${id}`);
  expect(page).toContain('reset');
  expect(page).not.toContain('hunter2');
});

test('a second connection is named after its queue, and can be selected', async () => {
  const { get } = await start([{ name: 'first' }, { name: 'second', connection: memory() }], {
    connections: ['bull:second'],
  });
  expect((await get('page=queue&queue=second&connection=bull:second')).status).toBe(200);
  expect((await get('page=queue&queue=first')).status).toBe(404);
});

test('the dashboard does not boot without any queue', async () => {
  await expect(start([])).rejects.toThrow(QueueConfigurationException);
});
