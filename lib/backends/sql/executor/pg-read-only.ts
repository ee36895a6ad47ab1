// SQL expressions that tell whether a PostgreSQL connection leads to a read-only database.

/** Some hosts hide the catalogs that `readOnlyExpression()` can read. */
export const MAY_READ_DEFAULTS = `has_table_privilege('pg_db_role_setting', 'select') and has_table_privilege('pg_database', 'select')`;

const OF_SESSION = `current_setting('transaction_read_only')::boolean`;

/** ALTER DATABASE and ALTER ROLE change only new sessions. The most specific setting wins, and that of a client wins over all. */
const OF_NEW_SESSIONS = `case when (
    select split_part(setting, '=', 2)::boolean from pg_db_role_setting, unnest(setconfig) as setting
    where
      setdatabase in (0, (select oid from pg_database where datname = current_database()))
      and setrole in (0, to_regrole(quote_ident(session_user))::oid)
      and setting like 'default_transaction_read_only=%'
    order by setrole desc, setdatabase desc
    limit 1
  ) then exists (
    select from pg_show_all_settings() where name = 'default_transaction_read_only' and source not in ('client', 'session')
  ) else false end`;

/** It is true on a standby too. */
export function readOnlyExpression(mayReadDefaults: boolean): string {
  return mayReadDefaults ? `${OF_SESSION} or ${OF_NEW_SESSIONS}` : OF_SESSION;
}
