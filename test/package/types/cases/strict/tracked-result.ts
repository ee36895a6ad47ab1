import type { JobStatus, Queue, TrackedJob } from '@kinetis/nestjs-queue';

declare const queue: Queue;

class Export {
  constructor(readonly pages: number) {}

  async handle(): Promise<{ url: string }> {
    return { url: '/' };
  }
}

export const result: Promise<{ url: string }> = queue.job('id', Export).result();
export const status: Promise<JobStatus<{ url: string }> | null> = queue.job('id', Export).status();
// @ts-expect-error the result has the type that handle() returns
export const other: Promise<number> = queue.job('id', Export).result();
// @ts-expect-error without the class, the result is unknown
export const untyped: Promise<number> = queue.job('id').result();
// @ts-expect-error the option has another name
void queue.push(new Export(1), { track: { retention: 60 } });

declare const Save: new () => { handle(): Promise<{ at: Date }> };
export const saving: TrackedJob<{ at: Date }> = queue.job('id', Save);
