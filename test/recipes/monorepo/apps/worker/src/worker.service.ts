import { Injectable } from '@nestjs/common';
import { InjectRepository } from '@nestjs/typeorm';
import { FailJobException, JobDelivery, JobHandler } from '@kinetis/nestjs-queue';
import { ClsService } from 'nestjs-cls';
import { Repository } from 'typeorm';
import { CreateInvoice } from '@app/jobs';
import { Invoice } from './invoice.entity';

@Injectable()
export class WorkerService {
  constructor(
    @InjectRepository(Invoice) private readonly invoices: Repository<Invoice>,
    private readonly cls: ClsService,
  ) {}

  @JobHandler(CreateInvoice)
  async createInvoice(job: CreateInvoice, delivery: JobDelivery): Promise<void> {
    const tenant = this.cls.get('tenant');
    if (tenant === undefined) throw new FailJobException('An invoice needs a tenant.');
    const { email, amount: cents } = job.data;
    // The job's id is the primary key, so a second run creates no second invoice.
    await this.invoices.save({ jobId: delivery.id, tenant, email, cents });
    console.log(`Invoice of ${tenant}: ${cents} cents`);
  }
}
