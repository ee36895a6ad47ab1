import { askCases, askChecker, askSimulation, askTests } from './ask.js';
import { type Finding, ruleTitle } from './verdict.js';
import {
  type CaughtBy,
  type CaughtByCases,
  type CaughtByChecker,
  type SourceMutant,
  stores,
} from './mutant.js';

/** Every mutant must pass this case. Otherwise the library is simply broken, and catching it proves nothing. */
const CONTROL = 'order: reserve() gives at most 1 when asked for 1';

export function isBySuite(caughtBy: CaughtBy): caughtBy is CaughtByCases {
  return 'suite' in caughtBy;
}

export function isByChecker(caughtBy: CaughtBy): caughtBy is CaughtByChecker {
  return 'scenario' in caughtBy;
}

export function catchersOf({ caughtBy, alsoCaughtBy }: SourceMutant): readonly CaughtBy[] {
  return alsoCaughtBy === undefined ? [caughtBy] : [caughtBy, alsoCaughtBy];
}

/** The required backend, by its name in KINETIS_TEST_BACKENDS. Undefined if none is required. */
export function backendOf(caughtBy: CaughtBy): string | undefined {
  if ('simulation' in caughtBy) return undefined;
  if (isBySuite(caughtBy)) return stores[caughtBy.suite];
  return isByChecker(caughtBy) ? caughtBy.target : caughtBy.backend;
}

/** The name of a catcher in the report. */
export function nameOf(caughtBy: CaughtBy): string {
  if ('simulation' in caughtBy)
    return caughtBy.stories ? `the sweep of ${caughtBy.stories}` : 'the simulation';
  if (isBySuite(caughtBy)) return `the suite on ${caughtBy.suite}`;
  return isByChecker(caughtBy)
    ? `the checker of ${caughtBy.scenario} on ${caughtBy.target}, seed ${caughtBy.seed}`
    : caughtBy.file;
}

/** Runs a catcher on a copy of the library. */
export function ask(good: string, copy: string, caughtBy: CaughtBy): Promise<readonly Finding[]> {
  if ('simulation' in caughtBy) return askSimulation(copy, caughtBy.stories, caughtBy.simulation);
  if (isBySuite(caughtBy)) {
    return askCases(copy, caughtBy.suite, [...controlsOf(caughtBy), ...caughtBy.cases]);
  }
  return isByChecker(caughtBy) ? askChecker(good, copy, caughtBy) : askTests(copy, caughtBy);
}

/** Runs a catcher on the unchanged copy, where it must pass. */
export function askOfGood(good: string, caughtBy: CaughtBy): Promise<readonly Finding[]> {
  if ('simulation' in caughtBy) return askSimulation(good, caughtBy.stories);
  return isByChecker(caughtBy)
    ? askChecker(good, good, { ...caughtBy, rules: [] })
    : ask(good, good, caughtBy);
}

/** The checks that must pass on the mutant too. */
export function controlsOf(caughtBy: CaughtBy): readonly string[] {
  if (isBySuite(caughtBy)) return [caughtBy.control ?? CONTROL];
  return isByChecker(caughtBy) ? [ruleTitle('run', caughtBy.scenario, caughtBy.target)] : [];
}

/** The catchers of all mutants, merged where one process can run several. */
export function allCatchers(mutants: readonly SourceMutant[]): readonly CaughtBy[] {
  const together = new Map<string, CaughtBy>();
  for (const caughtBy of mutants.flatMap(catchersOf)) {
    const key = `${nameOf(caughtBy)} ${backendOf(caughtBy) ?? ''}`;
    const other = together.get(key);
    together.set(key, other === undefined ? caughtBy : joined(other, caughtBy));
  }
  return [...together.values()];
}

type Titles = readonly [string, ...string[]];

/** Merges two catchers of the same store or file. */
function joined(one: CaughtBy, other: CaughtBy): CaughtBy {
  const union = (a: Titles, b: readonly string[]): Titles => [a[0], ...new Set([...a, ...b].slice(1))];
  if (isBySuite(one)) return { ...one, cases: union(one.cases, isBySuite(other) ? other.cases : []) };
  if (!('tests' in one && 'tests' in other)) return one;
  return { ...one, tests: union(one.tests, other.tests) };
}
