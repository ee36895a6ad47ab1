import type { QueueAdmin } from '@kinetis/nestjs-queue';

const CONCURRENCY = 10;
const MAX_REPLICAS = 20;

export async function scaleWorkers(admin: QueueAdmin, setReplicas: (count: number) => Promise<void>) {
  const { total } = await admin.demand({ queues: ['mail'] });
  await setReplicas(Math.min(MAX_REPLICAS, Math.ceil(total / CONCURRENCY)));
}
