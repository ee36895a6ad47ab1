import { MikroORM } from '@mikro-orm/core';
import { Handle, Job } from '@kinetis/nestjs-queue';
import { Registration } from '../registrations/registration.entity.js';

@Job({ queue: 'statistics' })
export class CountRegistrations {
  constructor(readonly until: Date) {}

  /** The dashboard shows the result. */
  @Handle()
  async handle(orm: MikroORM): Promise<{ registrations: number }> {
    return { registrations: await orm.em.fork().count(Registration, { registeredAt: { $lt: this.until } }) };
  }
}
