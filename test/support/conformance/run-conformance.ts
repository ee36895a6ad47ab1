import { describe, expect, test } from 'vitest';
import { type ConformanceHarness, type Facility, planConformance } from '../../../lib/testing.js';
import { unmetNeeds } from '../../../lib/testing/conformance/conformance-case.js';
import { conformanceCases } from '../../../lib/testing/conformance/index.js';
import { DEADLINE_MS } from '../eventually.js';

export interface RunConformanceOptions {
  /** The facilities that the harness is known to lack. The run fails if cases are left out for any other facility. */
  readonly lacks?: readonly Facility[];
  /** Runs several cases at once, each on its own store. Without a clock, a case mostly waits. */
  readonly concurrent?: boolean;
}

const concernOf = ({ title }: { readonly title: string }): string => title.slice(0, title.indexOf(':'));

/** Thrown instead of waiting. See `withoutWaiting()`. */
class NeedsRealTime extends Error {}

/**
 * Makes a harness without a clock independent of the machine's speed: delays and leases are too long to end by themselves,
 * and a case that would wait for one is skipped. The release tier runs those cases in real time.
 */
export function withoutWaiting(harness: ConformanceHarness): ConformanceHarness {
  const advance = (): never => {
    throw new NeedsRealTime();
  };
  return {
    ...harness,
    realLeaseSeconds: 600,
    open: async (options) => ({ ...(await harness.open(options)), advance }),
  };
}

/** Runs the suite on one backend, with one test per case. */
export function runConformance(
  given: ConformanceHarness,
  { lacks = [], concurrent = false }: RunConformanceOptions = {},
): void {
  const harness = { quietMs: 3_000, ...given, waitMs: DEADLINE_MS };
  const { applicable } = planConformance(harness);
  describe(`conformance of ${harness.name}`, () => {
    for (const { title, run, needs } of applicable) {
      // A backend stores a body unchanged, so a wrong field in one mostly tests the decoder, which memory covers.
      const tags = harness.capabilities.durable && needs.holds?.startsWith('body.') ? ['release'] : [];
      test(`${title}`, { concurrent, tags }, ({ skip }) =>
        run(harness).catch((error: unknown) => {
          if (error instanceof NeedsRealTime) skip('It waits in real time, so the release tier runs it.');
          throw error;
        }),
      );
    }

    test('leaves out no case without a declared reason', () => {
      expect(silentlySkipped(harness, lacks)).toEqual([]);
    });
  });
}

/**
 * The cases that the backend's capabilities allow but the harness does not run, unless `lacks` explains it. A store may be
 * unable to hold some malformed items, but not all of those that a concern uses.
 */
export function silentlySkipped(harness: ConformanceHarness, lacks: readonly Facility[]): string[] {
  const held = planConformance(harness).applicable.filter(({ needs }) => needs.holds !== undefined);
  const running = new Set(held.map(concernOf));
  return conformanceCases
    .filter(({ needs: { facilities = [], holds, ...capabilities }, title }) => {
      if (unmetNeeds(capabilities, harness).length > 0) return false;
      const missing = facilities.filter((facility) => !harness.facilities.includes(facility));
      if (missing.length > 0) return !missing.some((facility) => lacks.includes(facility));
      return holds !== undefined && !running.has(concernOf({ title }));
    })
    .map(({ title }) => title);
}
