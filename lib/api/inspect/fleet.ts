// What the reports of the workers say about a queue.
import { type Fleet, Monitoring, type WorkerInfo } from '../../features/monitoring/index.js';
import type { QueueConnection } from '../../queue/index.js';

/** Returns null if monitoring is off. */
export async function monitoredFleet(connection: QueueConnection): Promise<Fleet | null> {
  const monitoring = connection.feature(Monitoring);
  return (await monitoring.isOn()) ? monitoring.fleet() : null;
}

/** Returns the workers that are fetching from a queue. */
export function workersOf(queue: string, workers: readonly WorkerInfo[]): WorkerInfo[] {
  return workers.filter((worker) => worker.state === 'running' && watches(worker, queue));
}

export function watches({ queues }: WorkerInfo, queue: string): boolean {
  return queues.some(({ name }) => name === queue);
}

export function slotsFor(
  queue: string,
  workers: readonly WorkerInfo[],
): Record<'slots' | 'busy' | 'free', number> {
  const sum = { slots: 0, busy: 0, free: 0 };
  for (const worker of workers) {
    const { slots = 0, busySlots = 0 } = worker.queues.find(({ name }) => name === queue) ?? {};
    sum.slots += slots;
    sum.busy += busySlots;
    sum.free += Math.max(0, Math.min(slots - busySlots, worker.slots - worker.busySlots));
  }
  return sum;
}
