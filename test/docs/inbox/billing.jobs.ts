// The jobs of the guide without their handlers, because the fixture brings a handler that records them.
import { Job } from '@kinetis/nestjs-queue';

@Job({ maxAttempts: 5 })
export class SendInvoice {
  constructor(readonly orderId: number) {}
}

@Job()
export class RemindCustomer {
  constructor(
    readonly orderId: number,
    readonly dueAt: Date,
  ) {}
}
