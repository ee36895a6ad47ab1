import {
  BadRequestException,
  Body,
  Controller,
  Delete,
  Get,
  Header,
  HttpCode,
  NotFoundException,
  Param,
  Post,
} from '@nestjs/common';
import { type BatchStatus, Queue } from '@kinetis/nestjs-queue';
import { ImportLine, SendImportSummary } from './import.jobs.js';
import { ImportedRows } from './imported-rows.js';
import { IMPORTS_PAGE } from './imports-page.js';

const BATCH_NAME = 'import-registrations';
const MAX_LINES = 1_000;

@Controller('imports')
export class ImportsController {
  constructor(
    private readonly queue: Queue,
    private readonly rows: ImportedRows,
  ) {}

  @Get()
  @Header('Content-Type', 'text/html; charset=utf-8')
  page(): string {
    return IMPORTS_PAGE;
  }

  /** Takes `{ "lines": "Ada,ada@example.com\n…" }`. */
  @Post()
  @HttpCode(202)
  async start(@Body() body?: { lines?: unknown }): Promise<{ batch: string }> {
    const lines = typeof body?.lines === 'string' ? body.lines.split(/\r?\n/) : [];
    const jobs = lines
      .map((text, index) => new ImportLine(index + 1, text))
      .filter(({ text }) => text.trim() !== '');
    if (jobs.length === 0 || jobs.length > MAX_LINES)
      throw new BadRequestException(`Expected "lines" to have 1 to ${MAX_LINES} lines.`);
    const batch = await this.queue.batch(jobs, { name: BATCH_NAME, onFinish: new SendImportSummary() });
    return { batch: batch.id };
  }

  /** The page polls this. A status is one small read, however large the batch is. */
  @Get(':id')
  async show(@Param('id') id: string): Promise<BatchStatus & { imported: number; errors: string[] }> {
    const status = await this.#status(id);
    const failed = status.failed === 0 ? [] : (await this.queue.batch(id).failed({ limit: 10 })).members;
    return {
      ...status,
      imported: await this.rows.count(id),
      errors: failed.map(({ error }) => error.message),
    };
  }

  @Delete(':id')
  async cancel(@Param('id') id: string): Promise<{ cancelled: boolean }> {
    await this.#status(id);
    return { cancelled: await this.queue.batch(id).cancel() };
  }

  /** An id can name any batch. The sample has one user. With more, put the owner into the name. */
  async #status(id: string): Promise<BatchStatus> {
    const status = await this.queue.batch(id).status();
    if (status?.name !== BATCH_NAME) throw new NotFoundException('There is no such import.');
    return status;
  }
}
