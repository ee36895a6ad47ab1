import {
  BadRequestException,
  Body,
  ConflictException,
  Controller,
  Get,
  Headers,
  type MessageEvent,
  NotFoundException,
  type OnModuleDestroy,
  Param,
  ParseBoolPipe,
  Post,
  Sse,
  SseSignal,
} from '@nestjs/common';
import { InvalidQueueArgumentException, Queue, type TrackedJob } from '@kinetis/nestjs-queue';
import { from } from 'rxjs';
import { UserId } from '../auth.js';
import { DRAFTS_PAGE } from './drafts-page.js';
import { WriteDraft } from './write-draft.job.js';

@Controller('drafts')
export class DraftsController implements OnModuleDestroy {
  private readonly shutdown = new AbortController();

  constructor(private readonly queue: Queue) {}

  @Get()
  page(): string {
    return DRAFTS_PAGE;
  }

  @Post()
  async start(@UserId() owner: string, @Body('topic') topic: unknown): Promise<{ id: string }> {
    if (typeof topic !== 'string' || topic.trim() === '' || topic.length > 200)
      throw new BadRequestException('Enter a topic of up to 200 characters.');
    return { id: await this.queue.push(new WriteDraft(topic), { group: owner, metadata: { owner } }) };
  }

  @Sse(':id/events')
  async events(
    @UserId() owner: string,
    @Param('id') id: string,
    @Headers('last-event-id') after: string | undefined,
    @SseSignal() disconnected: AbortSignal,
  ) {
    const job = await this.find(id, owner);
    return from(eventsOf(job, after, AbortSignal.any([disconnected, this.shutdown.signal])));
  }

  @Post(':id/review')
  async review(
    @UserId() owner: string,
    @Param('id') id: string,
    @Body('approved', ParseBoolPipe) approved: boolean,
  ): Promise<void> {
    const job = await this.find(id, owner);
    // An early signal would be kept, and would approve a text that nobody has read.
    const isWritten = (await job.steps())?.steps.some(
      ({ name, state }) => name === 'draft' && state === 'succeeded',
    );
    // The key makes only the first decision count.
    if (!isWritten || !(await job.signal('review', approved, { key: 'review' })))
      throw new ConflictException('This draft is not waiting for a review.');
  }

  onModuleDestroy(): void {
    this.shutdown.abort();
  }

  private async find(id: string, owner: string): Promise<TrackedJob> {
    const job = this.queue.job(id, WriteDraft);
    if ((await job.details())?.metadata['owner'] !== owner) throw new NotFoundException();
    return job;
  }
}

async function* eventsOf(
  job: TrackedJob,
  after: string | undefined,
  signal: AbortSignal,
): AsyncGenerator<MessageEvent> {
  try {
    for await (const { position, step, attempt, data } of job.output<string>({ after, signal }))
      yield { id: position, data: { step, attempt, text: data } };
  } catch (error) {
    throw error instanceof InvalidQueueArgumentException
      ? new BadRequestException('Invalid Last-Event-ID.')
      : error;
  }
  // An abort also ends the loop. Without an `end` event, the browser reconnects and gets the rest.
  if (signal.aborted) return;
  const status = await job.status();
  if (status?.finishedAt) yield { type: 'end', data: { state: status.state, result: status.result } };
}
