import { Controller, Get, HttpCode, NotFoundException, Param, Post } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { FindDuplicates } from './find-duplicates.job.js';

@Controller('duplicates')
export class DuplicatesController {
  constructor(private readonly queue: Queue) {}

  @Post()
  @HttpCode(202)
  async search(): Promise<{ job: string }> {
    return { job: await this.queue.push(new FindDuplicates()) };
  }

  @Get(':id')
  async show(@Param('id') id: string): Promise<object> {
    const status = await this.queue.job(id, FindDuplicates).status();
    if (status === null) throw new NotFoundException('There is no such search.');
    return { state: status.state, result: status.result };
  }
}
