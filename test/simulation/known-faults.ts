import type { Violation } from './ledger.js';

export const KNOWN_FAULTS: readonly { fault: string; rules: string; tags: string }[] = [
{fault:'',rules:'stranded kept-too-long schedule-stranded',tags:'cleared'},
{fault:'',rules:'kept-too-long',tags:'steps'},
{fault:'',rules:'wrong-count',tags:'count steps'},
{fault:'',rules:'effect-unreported',tags:'bad-value|timeout'},
{fault:'',rules:'not-retryable undo-lost',tags:'reject steps|gains-steps'},
{fault:'',rules:'charged-twice',tags:'child retry|retryAll|retry-batch'},
{fault:'',rules:'undo-before-child',tags:'child'},
{fault:'',rules:'round-before-undo undo-lost',tags:'undo-failed'},
{fault:'',rules:'failed-without-cause',tags:'crash-limit steps'},
{fault:'',rules:'stranded batch-stranded schedule-stranded signal-lost',tags:'other-connection signal'},
{fault:'',rules:'outcome-changed ran-again step-repeated',tags:'short-history fault'},
];

export function knownFaultOf({ rule, tags }: Violation) {
  const hasAny = (names: string) => names.split('|').some((name) => tags.has(name));
  return KNOWN_FAULTS.find((known) => known.rules.split(' ').includes(rule) && known.tags.split(' ').every(hasAny));
}
