import { Injectable, Module } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { getQueueToken, KinetisQueueModule, Queue } from '@kinetis/nestjs-queue';
import { sql } from '@kinetis/nestjs-queue/sql';

/** Tenants with their own connection. All others share `default`. */
const DEDICATED = ['acme', 'globex'];

@Injectable()
export class TenantQueues {
  constructor(private readonly moduleRef: ModuleRef) {}

  of(tenant: string): Queue {
    const name = DEDICATED.includes(tenant) ? tenant : 'default';
    return this.moduleRef.get<Queue>(getQueueToken(name), { strict: false });
  }
}

/** One SQLite file per tenant. With a database server, use one database per tenant. */
const fileOf = (tenant: string) =>
  sql({ connection: { driver: 'sqlite', file: `${process.env['QUEUE_FOLDER'] ?? 'var'}/${tenant}.sqlite` } });

@Module({
  imports: [
    KinetisQueueModule.forRoot({
      connections: { default: fileOf('shared'), acme: fileOf('acme'), globex: fileOf('globex') },
    }),
  ],
  providers: [TenantQueues],
})
export class ConnectionsModule {}
