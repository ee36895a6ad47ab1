import { setTimeout } from 'node:timers/promises';
import { MikroORM } from '@mikro-orm/core';
import { FailJobException, Handle, Job, JobDelivery, Queue } from '@kinetis/nestjs-queue';
import { Mailer } from '../registrations/mailer.js';
import { Registration } from '../registrations/registration.entity.js';

/** One member of the batch. `text` looks like "Ada,ada@example.com". */
@Job({ queue: 'imports', maxAttempts: 3 })
export class ImportLine {
  constructor(
    readonly line: number,
    readonly text: string,
  ) {}

  @Handle()
  async handle(orm: MikroORM, delivery: JobDelivery): Promise<void> {
    // The pause stands in for slow work, so that there is progress to watch.
    await setTimeout(100, undefined, { signal: delivery.signal });
    const [name = '', email = ''] = this.text.split(',').map((cell) => cell.trim());
    if (name === '' || !email.includes('@'))
      throw new FailJobException(`Line ${this.line} needs a name, a comma and an email address.`);
    await orm.em.transactional(async (transaction) => {
      await transaction.insert(Registration, { name, email, registeredAt: new Date() });
      // The row and the job's success commit together, so a crash cannot import a line twice.
      await delivery.complete({ transaction });
    });
  }
}

/** The callback of the batch. It runs once, however the import ends. */
@Job({ queue: 'mail', maxAttempts: 5 })
export class SendImportSummary {
  @Handle()
  async handle(queue: Queue, mailer: Mailer, delivery: JobDelivery): Promise<void> {
    const status = await queue.batch(delivery).status();
    const text = `Imported ${status?.succeeded} of ${status?.total} lines.`;
    await mailer.send({ to: 'admin@example.com', subject: 'Your import has ended', text }, delivery);
  }
}
