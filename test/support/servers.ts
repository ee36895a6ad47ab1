/** Every backend that a run can test. */
const BACKENDS = [
  'memory',
  'sqlite',
  'postgres',
  'pgbouncer',
  'mariadb',
  'mysql',
  'redis',
  'redis-cluster',
  'rabbitmq',
  'rabbitmq-quorum',
  'sqs',
];

/** The backends that this run tests. The tier's command sets them; vitest alone tests memory and SQLite. */
export function testedBackends(): readonly string[] {
  return (process.env['KINETIS_TEST_BACKENDS'] ?? 'memory,sqlite').split(',');
}

/** Whether this run tests that backend. An unknown name throws, because its tests would be skipped in every tier. */
export function isTested(backend: string): boolean {
  if (!BACKENDS.includes(backend)) {
    throw new Error(`Unknown backend "${backend}". Use one of: ${BACKENDS.join(', ')}.`);
  }
  return testedBackends().includes(backend);
}

/** Makes SQL conformance run on `sql({ orm })` instead of `sql({ url })`. The release tier's `clients` step sets it. */
export const THROUGH_ORM = process.env['KINETIS_TEST_THROUGH_ORM'] === '1';

/** Says that the `clients` step has hidden better-sqlite3, so that the queue uses node:sqlite. */
export const NODE_SQLITE = process.env['KINETIS_TEST_NODE_SQLITE'] === '1';
