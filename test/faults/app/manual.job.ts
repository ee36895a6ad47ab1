import { Handle, Job } from '@kinetis/nestjs-queue';

/** A job that no worker runs. The scenario reserves and settles it directly, and nothing renews its lease. */
@Job({ queue: 'faults', maxAttempts: 5, leaseSeconds: 600 })
export class ManualJob {
  constructor(readonly job: number) {}

  @Handle()
  handle(): void {
    throw new Error('no worker is to run it');
  }
}
