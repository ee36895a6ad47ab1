import type { DeliveryRules } from '../target.js';

/** The rules of memory, SQL and Redis: leases with a token that each settlement must present. */
export const FENCED_LEASES: DeliveryRules = {
  fenced: true,
  leases: true,
  silenceSeconds: null,
  confirmsAcks: true,
  redelivers: false,
  countsCrashes: true,
  listsFailed: true,
};
