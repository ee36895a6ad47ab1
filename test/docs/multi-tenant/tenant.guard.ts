import { type CanActivate, type ExecutionContext, Injectable } from '@nestjs/common';
import { TENANT } from './current-tenant.js';

// #region example
@Injectable()
export class TenantGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const { headers, user } = context.switchToHttp().getRequest();
    return headers[TENANT] === undefined || headers[TENANT] === user?.tenant;
  }
}
// #endregion
