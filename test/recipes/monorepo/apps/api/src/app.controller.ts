import { Body, Controller, ParseIntPipe, Post } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { CreateInvoice } from '@app/jobs';

@Controller('invoices')
export class AppController {
  constructor(private readonly queue: Queue) {}

  @Post()
  async create(@Body('email') email: string, @Body('cents', ParseIntPipe) cents: number) {
    return { jobId: await this.queue.push(new CreateInvoice({ email, amount: cents })) };
  }
}
