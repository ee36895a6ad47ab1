import { Handle, Job } from '@kinetis/nestjs-queue';

/** A job that no worker runs. The scenario reserves and settles it directly. */
@Job({ queue: 'faults', maxAttempts: 5 })
export class ManualJob {
  constructor(readonly job: number) {}

  @Handle()
  handle(): void {
    throw new Error('no worker is to run it');
  }
}
