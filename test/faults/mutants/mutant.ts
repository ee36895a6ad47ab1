import type { TargetName } from '../target.js';

/** The stores that the conformance suite runs on, each with its backend name in KINETIS_TEST_BACKENDS. */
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

/** A text replacement in the library's source. */
export interface SourcePatch {
  /** A TypeScript, Lua or SQL file in lib/, relative to the project. */
  readonly file: string;
  /** Limits the patch to the statement with this name in an SQL file. */
  readonly statement?: string;
  /** Occurs in the file, or in the statement, exactly once. */
  readonly find: string;
  readonly replace: string;
}

/** Cases of the conformance suite, run against one backend of the broken library. */
export interface CaughtByCases {
  readonly suite: StoreName;
  readonly cases: readonly [string, ...string[]];
  /** A case that must pass on the mutant, in place of the default control case. */
  readonly control?: string;
}

/** Tests of one file, run against the mutant. Titles do not include their `describe` blocks. */
export interface CaughtByTests {
  readonly file: string;
  readonly tests: readonly [string, ...string[]];
  /** Limits the tests to one backend, by its name in KINETIS_TEST_BACKENDS. */
  readonly backend?: string;
  /** The tests start applications of test/support/apps, which must run the mutant too. */
  readonly startsApps?: true;
}

/** A fault run on the mutant, and the checker rules that it must violate. */
export interface CaughtByChecker {
  /** The name of the scenario, such as `worker-killed`. */
  readonly scenario: string;
  readonly target: TargetName;
  readonly seed: number;
  readonly rules: readonly [string, ...string[]];
}

/** The rule of the simulation that one of its first seeds must break. */
export interface CaughtBySimulation {
  readonly simulation: string;
  /** A pattern for stories of the sweep, which then run in place of the seeds. */
  readonly stories?: string;
}

export type CaughtBy = CaughtByCases | CaughtByTests | CaughtByChecker | CaughtBySimulation;

/** One bug, made by applying all of the patches. */
export interface SourceMutant {
  readonly patches: readonly [SourcePatch, ...SourcePatch[]];
  /** Every listed case and test must fail, and every listed rule must be violated. */
  readonly caughtBy: CaughtBy;
  readonly alsoCaughtBy?: CaughtByChecker | CaughtBySimulation;
}

/** Mutants by a description of their bug. */
export type SourceMutants = { readonly [what: string]: SourceMutant };

/** Returns a function that makes patches for the statements of an SQL file, such as `mysql/jobs`. */
export function statementsIn(
  file: string,
): (statement: string, find: string, replace: string) => SourcePatch {
  return (statement, find, replace) => ({
    file: `lib/backends/sql/dialects/${file}.sql`,
    statement,
    find,
    replace,
  });
}

/** Makes a patch for a fragment that several SQL statements include. */
export function inSqlPart(statement: string, find: string, replace: string): SourcePatch {
  return { file: 'lib/backends/sql/parts.sql', statement, find, replace };
}

/** Applies a patch. Throws unless the text occurs exactly once, which means that the mutant needs updating. */
export function patched(source: string, { file, statement, find, replace }: SourcePatch): string {
  if (statement !== undefined) {
    const section = source.split(/^(?=-- name:)/m).find((text) => text.startsWith(`-- name: ${statement}\n`));
    if (section === undefined) throw new Error(`${file} has no statement named ${statement}.`);
    return source.replace(section, () => patched(section, { file, find, replace }));
  }
  const pieces = source.split(find);
  if (pieces.length !== 2) {
    throw new Error(
      `${file}: the mutant's text must occur exactly once, but occurs ${pieces.length - 1} times. Update the ` +
        `mutant to match the source:\n${find}`,
    );
  }
  if (find === replace) throw new Error(`${file}: the mutant does not change the text.`);
  return pieces.join(replace);
}
