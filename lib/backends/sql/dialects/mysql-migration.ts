import type { TableNames } from '../tables.js';

/** The pause before each probe, in seconds. With a second for each probe, they add up to 30. */
const PAUSES = [0, 1, 3, 7, 14];

/** Matches the statement that chooses an `alter table`. The groups are its text, its table and its first new column. */
const CHOICE = /^set @kinetis_change = [^]*'(alter table (.+)\s+add column \/\*.*?\*\/ (\w+)[^]*)'/;

/** MySQL cannot prepare `signal`, so the message is the name of an unknown column. */
const FAILURE =
  'do `Another transaction, such as a backup, kept the tables of the queue locked. Run the migration again when it has ended.`';

/**
 * Keeps the `alter table` of a migration file from waiting behind a long transaction, where every push would wait behind it.
 *
 * MySQL has no timeout for one `alter table`, and a script cannot restore the caller's session after an error. So the
 * statements probe the lock first, and nothing that is expected to fail runs with a changed setting or a named lock.
 */
export function guardMysqlMigration(statements: readonly string[], { prefix, schema }: TableNames): string[] {
  return statements.flatMap((statement) => {
    const [, change, table, column] = CHOICE.exec(statement) ?? [];
    if (table === undefined) return statement;
    // An interrupted migration may have added its columns without recording its version.
    const isApplied = `exists (
    select 1 from information_schema.columns
    where table_schema = ${schema === null ? 'database()' : `'${schema}'`}
      and table_name = '${table.split('.').at(-1)}' and column_name = '${column}'
  )`;
    return [
      // Preparing this checks the permissions that the probe needs. It is never executed.
      `prepare kinetis_change from 'insert into ${table} select * from ${table} where false'`,
      'set @kinetis_timeout = @@session.lock_wait_timeout',
      // InnoDB has no repair. The statement only takes the table's lock, and reports a timeout as a row and not as an error.
      `set @kinetis_probe = if(${isApplied}, 'do 0', 'repair no_write_to_binlog table ${table}')`,
      ...PAUSES.flatMap((seconds) => probeAfter(seconds, `${prefix}schema`)),
      // MariaDB does have a timeout for one statement, so it makes a last attempt.
      `set @kinetis_change = case
  when ${isApplied} then 'do 0'
  /*!80000 when @kinetis_probe <> 'do 0' then '${FAILURE}' */
  else '/*M! set statement lock_wait_timeout = 1 for */ ${change}'
end`,
    ];
  });
}

/** Returns statements that set `@kinetis_probe` to `do 0` if the table is free. From then on, they do nothing. */
function probeAfter(seconds: number, lock: string): string[] {
  // MySQL lacks `add column if not exists`. Concurrent runs are spaced out, so that one probe waits for the other's change.
  const spacing = `/*!80000 + get_lock('${lock}', 5) + sleep(0.25) + release_lock('${lock}') */`;
  return [
    `do if(@kinetis_probe = 'do 0', 0, sleep(${seconds}) ${spacing})`,
    'prepare kinetis_change from @kinetis_probe',
    'set session lock_wait_timeout = 1, @kinetis_start = utc_timestamp(6)',
    'execute kinetis_change',
    `set session lock_wait_timeout = @kinetis_timeout,
  @kinetis_probe = if(timestampdiff(second, @kinetis_start, utc_timestamp(6)) < 1, 'do 0', @kinetis_probe)`,
  ];
}
