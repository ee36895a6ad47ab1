import { setTimeout as sleep } from 'node:timers/promises';
import { Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';
import { History } from './history.js';

/** Where in a delivery its worker is killed. */
export const KILL_POINTS = ['before the work', 'after the work', 'after the ack'] as const;

/** A step of a chain; its first delivery ends with its worker's process, killed at the given point. */
@Job({ queue: 'steps' })
export class Step {
  constructor(
    readonly chain: number,
    readonly step: number,
    readonly killPoint: string,
  ) {}

  @Handle()
  handle(history: History, delivery: JobDelivery): void {
    const { chain, step } = this;
    history.write('start', { id: delivery.id, chain, step, attempt: delivery.attempts });
    if (delivery.attempts > 1) return;
    if (this.killPoint === 'before the work') process.kill(process.pid, 'SIGKILL');
    history.write('worked', { id: delivery.id, chain, step });
    if (this.killPoint === 'after the work') process.kill(process.pid, 'SIGKILL');
    if (this.killPoint === 'after the ack') killAfterAck.add(delivery.id);
  }
}

/** Deliveries after whose ack this process is to be killed, by job. */
export const killAfterAck = new Set<string>();

/** Runs forever and ignores its abort signal. */
@Job({ queue: 'deaf', timeoutSeconds: 0.2 })
export class Deaf {
  @Handle()
  async handle(history: History, delivery: JobDelivery): Promise<void> {
    history.write('start', { id: delivery.id, attempt: delivery.attempts });
    delivery.signal.addEventListener('abort', () => history.write('aborted', { id: delivery.id }));
    for (;;) await sleep(60_000);
  }
}
