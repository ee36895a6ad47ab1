import { createRequire } from 'node:module';
import { Module } from '@nestjs/common';
import { KinetisQueueModule, provideJobs } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';
import { ImportOrders, Orders } from './import-orders.job.js';
import { type PgPool, Uploads } from './uploads.js';

// pg comes without types.
const { Pool } = createRequire(import.meta.url)('pg') as { Pool: new (options: object) => PgPool };

export const pool = new Pool({ connectionString: process.env['DATABASE_URL'] });

@Module({
  imports: [KinetisQueueModule.forRoot({ connections: { default: sql({ pool }) } })],
  providers: [{ provide: 'POOL', useValue: pool }, Orders, Uploads, ...provideJobs(ImportOrders)],
})
export class AppModule {}
