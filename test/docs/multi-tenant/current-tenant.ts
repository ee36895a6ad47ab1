import { AsyncLocalStorage } from 'node:async_hooks';

export const TENANT = 'tenant';
export const currentTenant = new AsyncLocalStorage<string>();

export function captureTenant(): Record<string, string | undefined> {
  return { [TENANT]: currentTenant.getStore() };
}
