import { type Batch, Handle, Job, JobDelivery, type Queue } from '@kinetis/nestjs-queue';

@Job({ queue: 'videos' })
export class Render {
  constructor(
    readonly id: number,
    readonly format: string,
  ) {}

  handle(): string {
    return `/${this.id}.${this.format}`;
  }
}

@Job({ queue: 'videos' })
export class Publish {
  constructor(readonly id: number) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<string> {
    const { video, thumbnail } = await delivery.results<{ video: string; thumbnail: string }>();
    return `Video ${this.id}: ${video}, ${thumbnail}`;
  }
}

export function publishVideo(queue: Queue, id: number): Promise<Batch> {
  return queue.flow({
    video: new Render(id, 'mp4'),
    thumbnail: new Render(id, 'jpg'),
    publish: { job: new Publish(id), after: ['video', 'thumbnail'] },
  });
}
