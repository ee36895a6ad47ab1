import { Injectable, type OnModuleDestroy } from '@nestjs/common';

/** Simulates an application's connection pool, which is open until Nest destroys its module. */
@Injectable()
export class Database implements OnModuleDestroy {
  open = true;

  onModuleDestroy(): void {
    this.open = false;
  }
}
