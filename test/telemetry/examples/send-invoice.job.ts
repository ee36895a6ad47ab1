import { Handle, Job } from '@kinetis/nestjs-queue';
import { trace } from '@opentelemetry/api';

@Job({ queue: 'invoices' })
export class SendInvoice {
  constructor(
    readonly number: number,
    readonly plan: 'free' | 'paid',
  ) {}

  @Handle()
  async handle(): Promise<void> {
    // The delivery's span is active here, so you can add attributes to it.
    trace.getActiveSpan()?.setAttribute('app.plan', this.plan);
  }
}
