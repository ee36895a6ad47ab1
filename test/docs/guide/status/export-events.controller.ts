import { Controller, type OnModuleDestroy, Param, Sse } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { finalize, from, map, Subject, takeUntil } from 'rxjs';
import { ExportYearlyOrders } from './exports.module.js';

@Controller('exports')
export class ExportEventsController implements OnModuleDestroy {
  private readonly shutdown = new Subject<void>();

  constructor(private readonly queue: Queue) {}

  @Sse(':id/events')
  events(@Param('id') id: string) {
    const watching = new AbortController();
    return from(this.queue.job(id, ExportYearlyOrders).watch({ signal: watching.signal })).pipe(
      map(({ state, progress }) => ({ data: { state, progress } })),
      takeUntil(this.shutdown),
      finalize(() => watching.abort()),
    );
  }

  onModuleDestroy(): void {
    this.shutdown.next();
  }
}
