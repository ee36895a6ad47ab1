import { Controller, Module, Post, Redirect } from '@nestjs/common';
import { provideJobs, Queue, QueueSchedules } from '@kinetis/nestjs-queue';
import { FindDuplicates } from '../duplicates/find-duplicates.job.js';
import { ProcessOrder } from '../orders/process-order.job.js';
import { DeliverWebhook, ProcessVideo } from './demo.jobs.js';

/** One tenant floods the queue, and the others still get their turns. */
const ORDERS_BY_TENANT = { acme: 600, globex: 90, initech: 40, hooli: 20, umbrella: 5 };

@Controller('demo')
class DemoController {
  constructor(
    private readonly queue: Queue,
    private readonly schedules: QueueSchedules,
  ) {}

  /** Gives every page of the dashboard something to show. */
  @Post()
  @Redirect('dashboard', 303)
  async create(): Promise<void> {
    await this.schedules.upsert('nightly-trailer', {
      cron: '0 3 * * *',
      job: new ProcessVideo('trailer.avi', 1),
    });
    await this.schedules.runNow('nightly-trailer');
    await this.queue.push(new FindDuplicates());
    await this.placeOrders();
    await this.publish('interview', 'interview.srt');
    await this.publish('keynote', 'keynote.mp4');
    let last = 4_200;
    for (const [group, length] of Object.entries(ORDERS_BY_TENANT)) {
      const entries = Array.from({ length }, () => (last += 1)).map((order) => ({
        job: new DeliverWebhook(order, 'demo-signing-key'),
        metadata: { order: String(order) },
      }));
      await this.queue.pushMany(entries, { group });
    }
    const clips = Array.from({ length: 80 }, (_, index) => new ProcessVideo(`clip-${index}.mp4`, 4));
    await this.queue.batch(
      clips.map((job) => ({ job, priority: -1 })),
      { name: 'Encode the clips' },
    );
    await this.queue.chain([
      { job: new ProcessVideo('premiere.mp4', 5), delaySeconds: 3_600 },
      new DeliverWebhook(1, 'demo-signing-key'),
    ]);
    // No worker watches this queue.
    await this.queue.push(new ProcessVideo('old.mp4', 1), { queue: 'archive' });
  }

  /** Two orders are shipped, one is undone, and two wait for a signal from the dashboard. */
  private async placeOrders(): Promise<void> {
    const decisions = { book: 'approve', lamp: 'approve', piano: 'reject', desk: null, chair: null };
    for (const [item, decision] of Object.entries(decisions)) {
      const id = await this.queue.push(new ProcessOrder(item));
      if (decision !== null) await this.queue.job(id, ProcessOrder).signal(decision);
    }
  }

  private async publish(name: string, subtitles: string): Promise<void> {
    const video = (seconds: number): ProcessVideo => new ProcessVideo(`${name}.mp4`, seconds);
    await this.queue.flow(
      {
        download: video(1),
        thumbnail: { job: video(2), after: ['download'] },
        encode: { job: video(12), after: ['download'] },
        subtitles: { job: new ProcessVideo(subtitles, 3), after: ['download'] },
        bundle: { job: video(5), after: ['encode', 'subtitles'] },
        publish: { job: video(1), after: ['bundle', 'thumbnail'] },
      },
      { name: `Publish the ${name}` },
    );
  }
}

@Module({ controllers: [DemoController], providers: provideJobs(DeliverWebhook, ProcessVideo) })
export class DemoModule {}
