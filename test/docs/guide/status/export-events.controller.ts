import { Controller, NotFoundException, type OnModuleDestroy, Param, Sse } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { finalize, from, map, Subject, takeUntil } from 'rxjs';
import { UserId } from './auth.js';
import { ExportYearlyOrders } from './exports.module.js';

// #region example
@Controller('exports')
export class ExportEventsController implements OnModuleDestroy {
  private readonly shutdown = new Subject<void>();

  constructor(private readonly queue: Queue) {}

  @Sse(':id/events')
  async events(@Param('id') id: string, @UserId() owner: string) {
    const job = this.queue.job(id, ExportYearlyOrders);
    if ((await job.details())?.metadata['owner'] !== owner) throw new NotFoundException();
    const watching = new AbortController();
    return from(job.watch({ signal: watching.signal })).pipe(
      map(({ state, progress }) => ({ data: { state, progress } })),
      takeUntil(this.shutdown),
      finalize(() => watching.abort()),
    );
  }

  onModuleDestroy(): void {
    this.shutdown.next();
  }
}
// #endregion
