import * as v from 'valibot';
import { randomBytes } from 'node:crypto';
import { MEMORY_CAPABILITIES, MemoryBackend } from '../../../lib/backends/memory/memory-backend.js';
import { FAILED_JOBS } from '../../../lib/contract/index.js';
import {
  type ConformanceHarness,
  type Facility,
  malformedKinds,
  type RawItem,
} from '../../../lib/testing.js';
import { LimitedBackend } from './limited-backend.js';
import { oneLess, type Profile, rabbitmqProfile, sqsProfile } from './profiles.js';

type RawHeader = RawItem['header'];

interface LimitedHarnessOptions {
  /** How the store reads a header from a foreign writer. */
  readonly readHeader?: (header: RawHeader) => RawHeader;
  readonly cannotHold?: (kind: string) => boolean;
  readonly Backend?: typeof LimitedBackend;
}

function facilitiesOf({ capabilities, batchSize, twoStep }: Profile): readonly Facility[] {
  return [
    'clock',
    'storeRaw',
    'second',
    ...(capabilities.extend ? [] : (['disconnect'] as const)),
    ...(twoStep || batchSize < Infinity ? (['silence'] as const) : []),
    // If a requeue takes two steps, acks get no response.
    ...(!twoStep && batchSize < Infinity ? (['silenceAck'] as const) : []),
    ...(batchSize < Infinity ? (['refuse'] as const) : []),
  ];
}

export function limitedHarness(profile: Profile, options: LimitedHarnessOptions = {}): ConformanceHarness {
  const { name, capabilities } = profile;
  const { readHeader = (header) => header, cannotHold = () => false, Backend = LimitedBackend } = options;
  return {
    name,
    capabilities,
    facilities: facilitiesOf(profile),
    // Memory numbers transitions itself, see its own harness.
    cannotHold: malformedKinds
      .map(({ kind }) => kind)
      .filter((kind) => kind.startsWith('header.serial:') || cannotHold(kind)),
    quietMs: 250,
    async open({ leaseSeconds }) {
      let now = Date.now();
      const retention = v.parse(FAILED_JOBS, capabilities.failedJobs === 'no' ? false : undefined);
      const memory = new MemoryBackend(leaseSeconds, { now: () => now }, retention);
      const backend = new Backend(memory, capabilities, profile);
      return {
        backend,
        advance: (seconds) => void (now += Math.round(seconds * 1_000)),
        async storeRaw({ queue, header, body }) {
          const id = randomBytes(16).toString('hex');
          await backend.store([{ id, queue, header: readHeader(header), body, delaySeconds: 0 } as never]);
        },
        second: async () => backend,
        disconnect: () => backend.disconnect(),
        silence: async (lost) => backend.server.silence(lost),
        refuse: async (entry) => backend.server.refuse(entry),
        close: () => backend.close(),
      };
    },
  };
}

/** Fields that a message carries as headers; one that is missing means 0, or none. */
const DEFAULTS = {
  v: 1,
  attempts: 0,
  deferrals: 0,
  graceRounds: 0,
  leaseSeconds: null,
  priority: 0,
  rank: 0,
  uniqueKey: null,
};

export function rabbitmqHarness(Backend: typeof LimitedBackend = LimitedBackend): ConformanceHarness {
  return limitedHarness(rabbitmqProfile, {
    Backend,
    readHeader: (header) => ({ ...DEFAULTS, ...defined(header) }),
    cannotHold: (kind) => kind === 'header: unreadable' || /^header\..*: missing$/.test(kind),
  });
}

/** Only message attributes can be corrupted. The other fields are counted by the store or constant. */
export function sqsHarness(Backend: typeof LimitedBackend = LimitedBackend): ConformanceHarness {
  return limitedHarness(sqsProfile, {
    Backend,
    readHeader: (header) => ({
      ...DEFAULTS,
      ...defined({ v: header?.['v'], leaseSeconds: header?.['leaseSeconds'] }),
    }),
    cannotHold: (kind) =>
      (kind.startsWith('header') && !/^header\.(v|leaseSeconds): (?!missing)/.test(kind)) ||
      ['body: empty', 'body: not UTF-8', 'body: a NUL byte', 'body: UTF-8 cut within a character'].includes(
        kind,
      ),
  });
}

/** The memory backend without one capability. */
export function lackingHarness(what: string): ConformanceHarness {
  const capabilities = { ...MEMORY_CAPABILITIES, ...oneLess[what] };
  const batchSize = capabilities.atomicPushMany ? Infinity : 10;
  const counted = /^header\.(attempts|deferrals|graceRounds): /;
  const profile = {
    name: `memory without ${what}`,
    capabilities,
    batchSize,
    longPoll: false,
    twoStep: false,
  };
  // A store that counts deliveries itself reads no counter of a header.
  return limitedHarness(profile, { cannotHold: (kind) => !capabilities.freeDeferral && counted.test(kind) });
}

function defined(fields: RawHeader): { readonly [field: string]: unknown } {
  return Object.fromEntries(Object.entries(fields ?? {}).filter(([, value]) => value !== undefined));
}
