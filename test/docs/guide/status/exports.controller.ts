import { Controller, Get, NotFoundException, Param, Post, Req } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { ExportYearlyOrders } from './exports.module.js';

interface UserRequest {
  user: { id: number | string };
}

@Controller('exports')
export class OwnExportsController {
  constructor(private readonly queue: Queue) {}

  @Post()
  start(@Req() { user }: UserRequest): Promise<string> {
    return this.queue.push(new ExportYearlyOrders(), { metadata: { owner: user.id.toString() } });
  }

  @Get(':id')
  async status(@Param('id') id: string, @Req() { user }: UserRequest) {
    const owner = user.id.toString();
    const job = await this.queue.job(id, ExportYearlyOrders).details();
    if (job?.metadata['owner'] !== owner) throw new NotFoundException();
    return { state: job.state, progress: job.progress, result: job.result };
  }
}
