import type { Violation } from './ledger.js';

export const KNOWN_FAULTS: readonly { fault: string; rules: string; tags: string }[] = [];

export function knownFaultOf({ rule, tags }: Violation) {
  const hasAny = (names: string) => names.split('|').some((name) => tags.has(name));
  return KNOWN_FAULTS.find((known) => known.rules.split(' ').includes(rule) && known.tags.split(' ').every(hasAny));
}
