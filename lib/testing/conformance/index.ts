import { attemptCases } from './attempts.cases.js';
import { backendCases } from './backend.cases.js';
import { browseCases } from './browse.cases.js';
import { chainCases } from './chain.cases.js';
import { chunkTurnCases } from './chunk-turns.cases.js';
import { clearCases } from './clear.cases.js';
import { concurrencyCases } from './concurrency.cases.js';
import { type ConformanceCase, unmetNeeds } from './conformance-case.js';
import { consumeCases } from './consume.cases.js';
import { countCases } from './counts.cases.js';
import { delayCases } from './delays.cases.js';
import { failedCases } from './failed.cases.js';
import { faultCases } from './faults.cases.js';
import { fidelityCases } from './fidelity.cases.js';
import { groupCases } from './groups.cases.js';
import type { ConformanceHarness } from './harness.js';
import { leaseCases } from './leases.cases.js';
import { limitControlCases } from './limit-controls.cases.js';
import { limitCases } from './limits.cases.js';
import { malformedCases } from './malformed.cases.js';
import { nameCases } from './names.cases.js';
import { optionalCases } from './optional.cases.js';
import { orderCases, priorityCases } from './order.cases.js';
import { orderedCases } from './ordered.cases.js';
import { permitCases } from './permits.cases.js';
import { popCases } from './pop.cases.js';
import { allOrNoneCases, pushCases } from './push.cases.js';
import { settlementCases } from './settlement.cases.js';
import { staleCases } from './stale.cases.js';
import { stateCases } from './state.cases.js';
import { uniqueCases } from './unique.cases.js';
import { versionCases } from './versions.cases.js';

/** Every guarantee of the backend contract. */
export const conformanceCases: readonly ConformanceCase[] = [
  ...nameCases,
  ...pushCases,
  ...allOrNoneCases,
  ...popCases,
  ...orderCases,
  ...delayCases,
  ...attemptCases,
  ...leaseCases,
  ...staleCases,
  ...settlementCases,
  ...countCases,
  ...clearCases,
  ...priorityCases,
  ...uniqueCases,
  ...concurrencyCases,
  ...fidelityCases,
  ...malformedCases,
  ...chainCases,
  ...versionCases,
  ...failedCases,
  ...browseCases,
  ...backendCases,
  ...consumeCases,
  ...faultCases,
  ...stateCases,
  ...permitCases,
  ...groupCases,
  ...limitCases,
  ...orderedCases,
  ...chunkTurnCases,
  ...limitControlCases,
  ...optionalCases,
];

/** A case that does not apply to a backend, and what the backend lacks. */
export interface InapplicableCase {
  readonly title: string;
  readonly unmet: readonly string[];
}

/** The cases that apply to a backend, and those that do not. */
export interface ConformancePlan {
  readonly applicable: readonly ConformanceCase[];
  readonly inapplicable: readonly InapplicableCase[];
}

/** Selects the cases for a backend by its capabilities and facilities. It opens nothing. */
export function planConformance(harness: ConformanceHarness): ConformancePlan {
  const applicable: ConformanceCase[] = [];
  const inapplicable: InapplicableCase[] = [];
  for (const conformanceCase of conformanceCases) {
    const unmet = unmetNeeds(conformanceCase.needs, harness);
    if (unmet.length === 0) applicable.push(conformanceCase);
    else inapplicable.push({ title: conformanceCase.title, unmet });
  }
  return { applicable, inapplicable };
}
