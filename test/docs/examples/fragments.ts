// Parts of an application that pages show without their surroundings.
import type { EntityManager } from '@mikro-orm/core';
import type { INestApplication } from '@nestjs/common';
import { type Queue, QueueException } from '@kinetis/nestjs-queue';
import { SendWelcomeEmail } from '../../getting-started/in-memory/mail/send-welcome-email.job.js';
import { BookOrder } from '../../guide/order.jobs.js';

export function enableShutdownHooks(app: INestApplication): void {
  // #region shutdown-hooks
  app.enableShutdownHooks(['SIGINT', 'SIGTERM'], { useProcessExit: true });
  // #endregion
}

export async function catchByCode(queue: Queue, address: string): Promise<void> {
  // #region catch-by-code
  try {
    await queue.push(new SendWelcomeEmail(address));
  } catch (error) {
    if (error instanceof QueueException && error.code === 'QUEUE_CONNECTION_FAILED') {
      // nothing was stored: safe to push again
    }
  }
  // #endregion
}

export async function pushInTransaction(
  em: EntityManager,
  queue: Queue,
  order: { id: number },
): Promise<void> {
  // #region push-in-transaction
  await em.transactional(async (transaction) => {
    transaction.persist(order);
    await queue.push(new BookOrder(order.id), { transaction });
  });
  // #endregion
}
