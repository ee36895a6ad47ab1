// A job that runs in a child process, which exists since version 0.5.0. The child cannot report to the test.
import { Handle, isIsolatedProcess, Job, JobDelivery } from '@kinetis/nestjs-queue';

@Job({ isolated: { maxMemoryMb: 1_024 }, track: true })
export class IsolatedStep {
  constructor(
    readonly crashes: boolean,
    readonly date: Date,
    readonly data: unknown,
  ) {}

  @Handle()
  handle(delivery: JobDelivery): object {
    if (this.crashes && process.env['APP_IS_FIXED'] === undefined) process.kill(process.pid, 'SIGKILL');
    const { date, data } = this;
    return { isIsolated: isIsolatedProcess(), date, data, metadata: delivery.metadata };
  }
}
