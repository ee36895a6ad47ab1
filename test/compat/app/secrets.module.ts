// An application whose jobs have secrets. It needs version 0.5.0 or a later one.
import 'reflect-metadata';
import { Module, type Type } from '@nestjs/common';
import {
  defineJob,
  Handle,
  Job,
  JobDelivery,
  KinetisQueueModule,
  provideJobs,
  Sensitive,
} from '@kinetis/nestjs-queue';
import { report } from './channel.js';
import { connectionsOfEnvironment } from './connections.js';
import { SECRET_VALUE } from './payload.js';

/** What a worker reports at each call of a handler. */
export interface Call {
  readonly queue: string;
  readonly job: object;
}

function reportCall(job: object, { queue }: JobDelivery): Promise<void> {
  return report({ queue, job: { ...job } } satisfies Call);
}

/** Has nothing to encrypt. With `holds`, it runs until the test releases it. */
@Job()
export class Plain {
  constructor(readonly holds: boolean) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<void> {
    const released = this.holds && new Promise((resolve) => process.once('release', resolve));
    await reportCall(this, delivery);
    await released;
  }
}

@Job()
export class Login {
  constructor(@Sensitive() readonly token: string) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<object> {
    await reportCall(this, delivery);
    return { token: this.token };
  }
}

/** Without a schema, nothing would reject a placeholder in these fields. */
export class Charge extends defineJob<typeof SECRET_VALUE>('charge', { sensitive: ['token', 'bytes'] }) {
  @Handle()
  handle(delivery: JobDelivery): Promise<void> {
    return reportCall(this, delivery);
  }
}

/** Has no sensitive argument. It returns the value of its step, followed by the data of each signal. */
@Job({ steps: true })
export class Approval {
  constructor(readonly signals: string[]) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<unknown[]> {
    const { steps } = delivery;
    await reportCall(this, delivery);
    const create = async () => {
      await reportCall({ step: 'create' }, delivery);
      return SECRET_VALUE;
    };
    const values: unknown[] = [await steps.run('create', create, { sensitive: true })];
    for (const name of this.signals) values.push((await steps.waitFor(name))?.data);
    return values;
  }
}

export function secretsModule(): Type {
  @Module({
    imports: [KinetisQueueModule.forRoot({ connections: connectionsOfEnvironment() })],
    providers: provideJobs(Plain, Login, Charge, Approval),
  })
  class SecretsModule {}
  return SecretsModule;
}
