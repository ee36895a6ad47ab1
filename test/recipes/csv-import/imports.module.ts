import { randomUUID } from 'node:crypto';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import {
  BadRequestException,
  Controller,
  Delete,
  Get,
  Module,
  NotFoundException,
  Param,
  Post,
  Req,
} from '@nestjs/common';
import { provideJobs, Queue } from '@kinetis/nestjs-queue';
import { UserId } from '../auth.js';
import { Customers } from './customers.js';
import { ImportCustomers } from './import-customers.job.js';

const MAX_BYTES = 2 ** 30;

@Controller('imports')
export class ImportsController {
  constructor(
    private readonly queue: Queue,
    private readonly customers: Customers,
  ) {}

  @Post()
  async upload(@UserId() owner: string, @Req() request: IncomingMessage): Promise<string> {
    const { 'content-type': type, 'content-length': length } = request.headers;
    if (!type?.startsWith('text/csv') || !(Number(length) <= MAX_BYTES))
      throw new BadRequestException('Send the file as text/csv, with a Content-Length of up to 1 GiB.');
    const path = `uploads/${randomUUID()}.csv`;
    await mkdir('uploads', { recursive: true });
    try {
      await writeFile(path, request, { flush: true });
    } catch (error) {
      await rm(path, { force: true });
      throw error;
    }
    return this.queue.push(new ImportCustomers(owner, path), { metadata: { owner } });
  }

  @Get(':id')
  async status(@UserId() owner: string, @Param('id') id: string) {
    const { state, error } = await this.find(id, owner);
    // Other errors may reveal details of your servers.
    const message = error?.name === 'FailJobException' ? error.message : undefined;
    return { state, summary: await this.customers.summaryOf(id), message };
  }

  @Delete(':id')
  async cancel(@UserId() owner: string, @Param('id') id: string): Promise<{ cancelled: boolean }> {
    await this.find(id, owner);
    return { cancelled: await this.queue.job(id, ImportCustomers).cancel() };
  }

  private async find(id: string, owner: string) {
    const job = await this.queue.job(id, ImportCustomers).details();
    if (job?.metadata['owner'] !== owner) throw new NotFoundException();
    return job;
  }
}

@Module({ controllers: [ImportsController], providers: [Customers, ...provideJobs(ImportCustomers)] })
export class ImportsModule {}
