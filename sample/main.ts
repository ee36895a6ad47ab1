import 'reflect-metadata';
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { NestFactory } from '@nestjs/core';
import { QueueSchedules } from '@kinetis/nestjs-queue';
import { AppModule } from './app.module.js';
import { mountBoard } from './board/mount-board.js';
import { BOARD_USER } from './board/password-guard.js';
import { GENERATED_PASSWORD, settingsOrExit } from './settings.js';
import { STATISTICS_SCHEDULE } from './statistics/statistics.module.js';

const { port, boardPassword } = settingsOrExit();
const password = boardPassword ?? GENERATED_PASSWORD;
// Without forceCloseConnections, a browser that keeps polling would keep the process from exiting.
const app = await NestFactory.create(AppModule, { logger: ['warn', 'error'], forceCloseConnections: true });
app.enableShutdownHooks(['SIGINT', 'SIGTERM'], { useProcessExit: true });
mountBoard(app, password);
await app.init();
try {
  // Not app.listen(), which logs an error of its own about a port that is taken.
  const server = app.getHttpServer() as Server;
  await once(server.listen(port), 'listening');
  const address = `http://localhost:${(server.address() as AddressInfo).port}`;
  const shown = boardPassword === null ? password : 'as in SAMPLE_BOARD_PASSWORD';
  process.stdout.write(
    `Listening on ${address}\nThe dashboard asks for the user ${BOARD_USER} and the password ${shown}\n`,
  );
  // Run the schedule once now, so that the dashboard has a job to show before the next full minute.
  const schedules = await app.resolve(QueueSchedules);
  await schedules
    .runNow(STATISTICS_SCHEDULE)
    .catch((error: unknown) => process.stderr.write(`${String(error)}\n`));
} catch (error) {
  if (!(error instanceof Error && 'code' in error && error.code === 'EADDRINUSE')) throw error;
  process.stderr.write(`Port ${port} is taken: set PORT to another, or end what listens there.\n`);
  process.exitCode = 98;
  await app.close();
}
