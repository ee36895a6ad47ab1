/**
 * Turns the statements of a migration file into one `do` block, which is safe next to workers in any client's session.
 *
 * The block is atomic without a transaction around it. An attempt that times out releases its locks, so the pushes behind it
 * go on. The timeout is just over the default `deadlock_timeout`, after which PostgreSQL cancels an autovacuum for us.
 * A deadlock is not retried: it involves earlier locks of the caller's transaction, which only a rollback releases.
 */
export function guardPostgresqlMigration([lock = '', ...changes]: readonly string[]): string[] {
  const block = `
declare
  previous_timeout text := current_setting('lock_timeout');
  previous_ms integer := extract(epoch from previous_timeout::interval) * 1000;
  deadline timestamptz;
begin
  ${lock.replace(/^select/, 'perform')};
  deadline := clock_timestamp() + interval '30 seconds';
  perform set_config('lock_timeout', least(1100, nullif(previous_ms, 0))::text, true);
  loop
    begin
${indent(changes.map(unlessApplied).join('\n'), 6)}
      exit;
    exception when lock_not_available then
      if clock_timestamp() >= deadline then
        raise lock_not_available using message = 'Another transaction, such as a backup, kept the tables of the queue '
          || 'locked for 30 seconds. Run the migration again when it has ended.';
      end if;
    end;
    perform pg_sleep(0.5);
  end loop;
  perform set_config('lock_timeout', previous_timeout, true);
end
`;
  // Many tools split a script at semicolons, whatever quotes they are in.
  return [`do E'${block.replace(/['\\]/g, '$&$&').replaceAll(';', '\\x3b')}'`];
}

function unlessApplied(statement: string): string {
  const condition = whenMissing(statement);
  return condition === null ? `${statement};` : `if ${condition} then\n${indent(statement, 2)};\nend if;`;
}

/**
 * `create index` and `add column` lock the table before they evaluate `if not exists`, so this asks the catalog first.
 * It finds the table as the statement does. The recorded version would not do, because an ORM may have dropped a table.
 */
function whenMissing(statement: string): string | null {
  const [, index, indexed] =
    /^create (?:unique )?index if not exists (\S+)\s+on (.+?) \(/.exec(statement) ?? [];
  if (index !== undefined) {
    return `not exists (
  select from pg_index join pg_class on oid = indexrelid
  where indrelid = to_regclass('${indexed}') and relname = '${index.toLowerCase()}'
)`;
  }
  const [, altered] = /^alter table (?:if exists )?(.+)\s+add column if not exists/.exec(statement) ?? [];
  if (altered === undefined) return null;
  const columns = [...statement.matchAll(/add column if not exists (\w+)/g)].map(([, name]) => `'${name}'`);
  return `(
  select count(*) from pg_attribute
  where attrelid = to_regclass('${altered}') and attname in (${columns.join(', ')})
) < ${columns.length}`;
}

function indent(text: string, spaces: number): string {
  return text.replace(/^/gm, ' '.repeat(spaces));
}
