// The kinds of faults, and the requests at which each differs from the others.
import { mayBeLazy } from '../../../lib/contract/index.js';
import type { Request } from '../ledger.js';
import type { Fault } from '../plan.js';

/** Longer than a lease, the lease of a timer, and the time for which a retry keeps its key. */
const STALL_MS = 15_000;
/** Longer than a lease and the lease of a timer. */
const OUTAGE_MS = 7_000;

interface Kind {
  fault: Fault;
  /** `next` is the next write of the same process. */
  fits(request: Request, next?: Request): boolean;
}

const isWrite = (request: Request) => request.isWrite;
/** A read changes nothing. Its refusal stands for its lost reply, and a crash at it is one after the write before it. */
const changes = (request: Request) => request.isWrite || request.isFetch;
const movesJobs = (request: Request) => request.isWrite && !/^(write|commit)$/.test(request.action);
const createsLazyStatus = ({ text }: Request) =>
  [...text.matchAll(/"name":"(\w+)","ifVersion":null/g)].some(([, name]) => mayBeLazy(name));
const createsOutput = ({ text }: Request) =>
  /("output","name":"|kinetis:output:)[\w:]+","ifVersion":null/.test(text);

export const FAULTS: Record<string, Kind> = {
  refuse: { fault: { type: 'refuse' }, fits: ({ isFetch }) => !isFetch },
  'lose-reply': { fault: { type: 'lose-reply' }, fits: changes },
  'lose-request': { fault: { type: 'lose-request' }, fits: isWrite },
  'kill-after': { fault: { type: 'kill', isEarly: false }, fits: changes },
  // Unless the application's code runs between them, a crash before a write is one after the previous write.
  'kill-before': { fault: { type: 'kill', isEarly: true }, fits: (each) => each.isWrite && each.followsCode },
  'stall-before': { fault: { type: 'freeze', ms: STALL_MS, isEarly: true }, fits: isWrite },
  'stall-after': {
    fault: { type: 'freeze', ms: STALL_MS, isEarly: false },
    fits: (each, next) => each.isFetch || (each.isWrite && (next?.followsCode ?? true)),
  },
  // A record's version stops any other late write.
  'late-request': {
    fault: { type: 'late-request', ms: STALL_MS },
    fits: (each) => movesJobs(each) || createsLazyStatus(each) || createsOutput(each),
  },
  outage: {
    fault: { type: 'refuse', forMs: OUTAGE_MS },
    fits: (each) => movesJobs(each) || (each.isWrite && each.followsCode),
  },
  reject: { fault: { type: 'reject' }, fits: ({ action }) => action === 'store' },
  duplicate: { fault: { type: 'duplicate' }, fits: ({ mayRepeat }) => mayRepeat },
};
