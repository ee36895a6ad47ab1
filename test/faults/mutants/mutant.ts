import type { TargetName } from '../target.js';

/** Stores that the suite is run on, and the backend, by its name in KINETIS_TEST_BACKENDS, that each needs. */
export const stores = {
  memory: 'memory',
  sqlite: 'sqlite',
  postgresql: 'postgres',
  mariadb: 'mariadb',
  redis: 'redis',
  'rabbitmq, ladder': 'rabbitmq',
  'rabbitmq, hold': 'rabbitmq',
  sqs: 'sqs',
} as const;

export type StoreName = keyof typeof stores;

/** A place in the sources of the library, and what stands there instead. */
export interface SourcePatch {
  /** From the project's folder on: a TypeScript, Lua or SQL source of lib/. */
  readonly file: string;
  /** Occurs in the file exactly once. */
  readonly find: string;
  readonly replace: string;
}

/** Cases of the conformance suite, run against one backend of the broken library. */
export interface CaughtByCases {
  readonly suite: StoreName;
  readonly cases: readonly [string, ...string[]];
  /** Passes on the mutant too, instead of the case that does elsewhere. */
  readonly control?: string;
}

/** Tests of one file, run against the broken library. A title is a test's own, without those of its describes. */
export interface CaughtByTests {
  readonly file: string;
  readonly tests: readonly [string, ...string[]];
  /** The one backend, by its name in KINETIS_TEST_BACKENDS, that they are run on, where they are run on several. */
  readonly backend?: string;
}

/** A fault run whose processes run the broken library, and rules of the checker that it has to break. */
export interface CaughtByChecker {
  /** The name of the scenario, such as `worker-killed`. */
  readonly scenario: string;
  readonly target: TargetName;
  readonly seed: number;
  readonly rules: readonly [string, ...string[]];
}

export type CaughtBy = CaughtByCases | CaughtByTests | CaughtByChecker;

/** The library, broken in one way: all of the patches together. */
export interface SourceMutant {
  readonly patches: readonly [SourcePatch, ...SourcePatch[]];
  /** Each case and each test that is named has to fail, each rule to be broken. */
  readonly caughtBy: CaughtBy;
  /** The checker of fault runs has to notice as well. */
  readonly alsoCaughtBy?: CaughtByChecker;
}

/** Mutants by what they do wrong. */
export type SourceMutants = { readonly [what: string]: SourceMutant };

/**
 * The text of a source with a patch applied. Throws where the text to replace does not stand in it exactly once: the
 * source has moved on, and the mutant has to follow it.
 */
export function patched(source: string, { file, find, replace }: SourcePatch): string {
  const pieces = source.split(find);
  if (pieces.length !== 2) {
    throw new Error(
      `${file}: expected the text of a mutant to stand in it exactly once, came ${pieces.length - 1} times; follow the ` +
        `source with the mutant:\n${find}`,
    );
  }
  if (find === replace) throw new Error(`${file}: expected a mutant to change the text, came the same.`);
  return pieces.join(replace);
}
