import { Handle, Job } from '@kinetis/nestjs-queue';

export abstract class Reports {
  abstract exportOrders(tenant: string, month: string): Promise<void>;
}

@Job({ queue: 'exports', group: (job: ExportOrders) => job.tenant })
export class ExportOrders {
  constructor(
    readonly tenant: string,
    readonly month: string,
  ) {}

  @Handle()
  async handle(reports: Reports): Promise<void> {
    await reports.exportOrders(this.tenant, this.month);
  }
}
