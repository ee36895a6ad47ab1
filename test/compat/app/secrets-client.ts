// A producer and operator of the application in secrets.module.ts.
import 'reflect-metadata';
import type { INestApplicationContext } from '@nestjs/common';
import { getQueueToken, type PushOptions, Queue, QueueAdmin, QueueSchedules } from '@kinetis/nestjs-queue';
import { serve } from './channel.js';
import { committed } from './committed.js';
import { SECRET_VALUE } from './payload.js';
import { Approval, Charge, Login, Plain, secretsModule } from './secrets.module.js';

async function operationsOf(app: INestApplicationContext) {
  const queue = app.get(Queue);
  const adminOf = (connection = 'default') => app.resolve<QueueAdmin>(getQueueToken(connection, QueueAdmin));
  const schedules = await app.resolve(QueueSchedules);
  const push = async (job: object, options: PushOptions) => (await queue.push(job, options)) as string;
  const login = (name: string) => ({ job: new Login(SECRET_VALUE.token), queue: name });
  const plain = { job: new Plain(false), queue: 'plain' };
  return {
    login: (options: PushOptions) => push(new Login(SECRET_VALUE.token), options),
    charge: (options: PushOptions) => push(new Charge(SECRET_VALUE), options),
    approval: (name: string, signals: string[]) => push(new Approval(signals), { queue: name }),
    hold: (options: PushOptions) => push(new Plain(true), options),
    chain: async (name: string) => void (await queue.chain([{ ...plain, queue: name }, login('later-link')])),
    batch: async (name: string) => (await queue.batch([plain], { onSuccess: login(name) })).id,
    flow: async (name: string) =>
      (await queue.flow({ first: plain, second: { ...login(name), after: ['first'] } })).id,
    schedule: async (name: string, everySeconds: number) =>
      void (await schedules.upsert(name, { ...login(name), everySeconds, maxRuns: 1 })),
    pushToOutbox: (name: string) =>
      committed((transaction) =>
        app.get<Queue>(getQueueToken('broker')).push(login(name).job, { queue: name, transaction }),
      ),
    signal: (id: string, name: string, data: unknown) => queue.job(id).signal(name, data),
    /** The result, or the code of the error. */
    result: (id: string) =>
      queue
        .job(id)
        .result()
        .catch((error: { code: string }) => error.code),
    parked: async (name: string) => (await (await adminOf()).steps.waiting({ queue: name })).jobs,
    delayed: async (name: string, connection: string) =>
      (await (await adminOf(connection)).browse.list({ queue: name, state: 'delayed' })).jobs,
    promote: async (name: string, id: string, connection?: string) =>
      (await adminOf(connection)).browse.promote(name, id),
  };
}

export type SecretOperations = Awaited<ReturnType<typeof operationsOf>>;

await serve(secretsModule(), operationsOf);
