import { createBullBoard } from '@bull-board/api';
import { ExpressAdapter } from '@bull-board/express';
import type { INestApplication } from '@nestjs/common';
import { bullBoardQueues } from '@kinetis/nestjs-queue/bull-board';
import { localOnly } from './local-only.js';
import { passwordGuard } from './password-guard.js';

export const BOARD_PATH = '/queues';

/** Serves the dashboard at /queues. The guard and the router share one `use()`, so no route skips the guard. */
export function mountBoard(app: INestApplication, password: string | null): void {
  const guard = password === null ? localOnly : passwordGuard(password);
  const serverAdapter = new ExpressAdapter().setBasePath(BOARD_PATH);
  createBullBoard({
    queues: bullBoardQueues(app),
    serverAdapter,
    options: {
      uiConfig: {
        boardTitle: 'Kinetis Queue',
        hideRedisDetails: true,
        hideDocsLink: true,
        showMetrics: false,
      },
    },
  });
  app.use(BOARD_PATH, guard, serverAdapter.getRouter());
}
