import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { MikroORM } from '@mikro-orm/core';
import { FailJobException, JobDelivery, JobHandler, Queue } from '@kinetis/nestjs-queue';
import { Mailer } from '../registrations/mailer.js';
import { Registration } from '../registrations/registration.entity.js';
import { ImportLine, SendImportSummary } from './import.jobs.js';
import { ImportedRows } from './imported-rows.js';

/** `@JobHandler()` registers each job, so the module needs no `provideJobs()`. */
@Injectable()
export class ImportsProcessor {
  constructor(
    private readonly orm: MikroORM,
    private readonly queue: Queue,
    private readonly mailer: Mailer,
    private readonly rows: ImportedRows,
  ) {}

  @JobHandler(ImportLine)
  async importLine({ line, text }: ImportLine, delivery: JobDelivery): Promise<void> {
    // The pause stands in for slow work, so that there is progress to watch.
    await setTimeout(100, undefined, { signal: delivery.signal });
    const [name = '', email = ''] = text.split(',').map((cell) => cell.trim());
    if (name === '' || !email.includes('@'))
      throw new FailJobException(`Line ${line} needs a name, a comma and an email address.`);
    const importId = this.queue.batch(delivery).id;
    await this.orm.em.transactional(async (transaction) => {
      await transaction.insert(Registration, { name, email, registeredAt: new Date(), importId });
      // The row and the job's success commit together, so a crash cannot import a line twice.
      await delivery.complete({ transaction });
    });
  }

  @JobHandler(SendImportSummary)
  async sendSummary(_job: SendImportSummary, delivery: JobDelivery): Promise<void> {
    const batch = this.queue.batch(delivery);
    const status = await batch.status();
    const text = `Imported ${await this.rows.count(batch.id)} of ${status?.total} lines.`;
    await this.mailer.send({ to: 'admin@example.com', subject: 'Your import has ended', text }, delivery);
  }
}
