import { defineJob } from '@kinetis/nestjs-queue';

export class CreateInvoice extends defineJob<{ email: string; amount: number }>('create-invoice', {
  queue: 'invoices',
  maxAttempts: 5,
  backoff: [10, 60, 300],
  sensitive: ['email'],
}) {}
