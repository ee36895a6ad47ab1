import type { ClearableQueue, QueueAdmin } from '@kinetis/nestjs-queue';

export async function deleting(clearable: ClearableQueue, admin: QueueAdmin): Promise<void> {
  await clearable.clear('mail', { state: 'delayed', olderThanSeconds: 60 });
  // @ts-expect-error Reserved jobs cannot be cleared.
  await clearable.clear('mail', { state: 'reserved' });
  // @ts-expect-error The option is olderThanSeconds.
  await admin.failed.flush({ olderThan: 60 });
  // @ts-expect-error The queue is required.
  await admin.history.clear({ state: 'succeeded' });
}

export const fake: Pick<ClearableQueue, 'clear'> = { clear: async (queue) => queue.length };
