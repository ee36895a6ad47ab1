import { Injectable } from '@nestjs/common';
import type { JobDelivery, JobMiddleware } from '@kinetis/nestjs-queue';
import { ClsService, ClsServiceManager } from 'nestjs-cls';

declare module 'nestjs-cls' {
  interface ClsStore {
    tenant?: string;
  }
}

// Outside a request the tenant is undefined, and the job is pushed without one.
export const captureTenant = () => ({ tenant: ClsServiceManager.getClsService().get('tenant') });

@Injectable()
export class RestoreTenant implements JobMiddleware {
  constructor(private readonly cls: ClsService) {}

  use({ metadata }: JobDelivery, next: () => Promise<unknown>): Promise<unknown> {
    return this.cls.runWith({ tenant: metadata.tenant }, next);
  }
}
