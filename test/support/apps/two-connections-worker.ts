import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { KinetisQueueModule, provideJobs, runWorker } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';
import { Database } from './database.js';
import { fixtureConnection, fixtureHistory, fixtureVariable } from './fixture-environment.js';
import { Work } from './work.job.js';

const ledger = sql({ connection: { driver: 'sqlite', file: fixtureVariable('LEDGER_FILE') } });

@Module({
  imports: [KinetisQueueModule.forRoot({ connections: { default: fixtureConnection(), ledger } })],
  providers: [Database, fixtureHistory, ...provideJobs(Work)],
})
class AppModule {}

await runWorker(AppModule);
