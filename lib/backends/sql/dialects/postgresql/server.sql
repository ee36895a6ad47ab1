-- name: sessionFacts
-- Returns the database's text encoding, and what postgresql-schema.ts needs to find the tables. `holders` lists the schemas that
-- have the table as JSON, also those that this user may not use. `visible_name` is the one in which the search path finds it.
select
  current_setting('server_encoding') as encoding,
  current_setting('search_path') as search_path,
  current_schema()::text as current_name,
  (
    select nspname::text from pg_class join pg_namespace on pg_namespace.oid = relnamespace
    where pg_class.oid = to_regclass(:table::text)
  ) as visible_name,
  (
    select json_agg(nspname)::text from pg_class join pg_namespace on pg_namespace.oid = relnamespace
    where relname = lower(:table::text)::name and relkind = 'r'
  ) as holders,
  (select has_schema_privilege(oid, 'usage') from pg_namespace where nspname = :ownSchema::text) as may_use_own;

-- name: schemaAccess
-- Returns whether the schema exists. `may_create` says whether this user may create tables in it, or else the schema itself.
select
  quote_ident(current_user) as user_name,
  pg_namespace.oid is not null as is_present,
  coalesce(
    has_schema_privilege(pg_namespace.oid, 'usage') and has_schema_privilege(pg_namespace.oid, 'create'),
    has_database_privilege(current_database(), 'create')
  ) as may_create
from (select) as one_row left join pg_namespace on nspname = :schema::text;

-- name: notify
-- Notifies listening workers that a queue has work. Inside a transaction, they are notified at the commit.
select pg_notify(:channel, :queue);

-- name: notifyIfHeard
-- Notifies a channel only if a listener holds its lock (see pg-listener.ts). Any notification wakes the listening
-- connections of all workers, whatever their channel.
select pg_notify(:channel, :message) where not pg_try_advisory_xact_lock(hashtextextended(:channel, 0));

-- name: findSchema
-- Returns the quoted name of the schema in which this connection finds the table, or no row.
select relnamespace::regnamespace::text as name from pg_class
where oid = to_regclass(concat('"' || :schema::text || '".', :table::text));

-- name: defaultSchema
-- Returns the schema in which this connection finds the table, or else would create it.
select coalesce(
  (select nspname from pg_class join pg_namespace on pg_namespace.oid = relnamespace where pg_class.oid = to_regclass(:table::text)),
  current_schema()
)::text as schema_name;

-- name: findTables
-- Returns the tables whose names end with the suffix, also in schemas that this user may not use. Result: schema_name, table_name.
select schemaname::text as schema_name, tablename::text as table_name from pg_tables
where right(tablename::text, length(:suffix::text)) = :suffix::text
order by 1, 2;

-- name: lockMigration
-- Waits until no other process is migrating. The lock lasts until the transaction ends.
select pg_advisory_xact_lock(hashtext(:name::text));

-- name: plpgsqlUsage
-- Returns a row if PL/pgSQL is installed, and this user may use it.
select 1 from pg_language where lanname = 'plpgsql' and has_language_privilege(oid, 'usage');

-- name: durability
-- Returns the settings that decide whether a commit survives a crash.
select
  current_setting('fsync') as fsync,
  current_setting('synchronous_commit') as synchronous_commit,
  current_setting('full_page_writes') as full_page_writes;

-- name: oldSnapshots
-- Returns what keeps vacuum from removing the dead rows of this database, oldest first. `transactions` counts those begun
-- since. `seconds` is null for a slot, and for another user's session unless this user has pg_read_all_stats.
-- A session that waits for another one is left out, because ending it would not help.
select * from (
  select
    case when datname is null then 'standby' else 'session' end as kind,
    pid::text as name,
    greatest(age(backend_xmin), age(backend_xid)) as transactions,
    extract(epoch from statement_timestamp() - xact_start)::integer as seconds
  from pg_stat_activity
  where
    (datname = current_database() or datname is null) and usename is not null and pid <> pg_backend_pid()
    and pid not in (select pid from pg_stat_progress_vacuum)
    and wait_event_type is distinct from 'Lock' and wait_event is distinct from 'SyncRep'
  union all
  select 'prepared', gid, age(transaction), extract(epoch from statement_timestamp() - prepared)::integer
  from pg_prepared_xacts
  where database = current_database()
  union all
  select 'slot', slot_name::text, greatest(age(xmin), case when not active then age(catalog_xmin) end), null
  from pg_replication_slots
) as holders
where transactions >= 10000 or (transactions >= 1000 and seconds >= 10) or (transactions >= 0 and seconds >= 60)
order by transactions desc, seconds desc
limit 5;

-- name: publicGrants
-- Returns the queue's tables that everyone can use, or the roles that Supabase and PostgREST give to web clients. A table with
-- row-level security and no policy is closed to them. Result: grantee, table_name, is_exposed.
select
  case when grantee = 'public' then 'PUBLIC' else grantee end as grantee, relname::text as table_name,
  grantee <> 'public' and not relrowsecurity as is_exposed
from
  pg_class as tables,
  unnest(array['public', pg_get_userbyid(to_regrole('anon')), pg_get_userbyid(to_regrole('authenticated'))]::text[]) as roles (grantee)
where
  tables.oid in (
    to_regclass('kinetis_queue_jobs'), to_regclass('kinetis_queue_failed_jobs'), to_regclass('kinetis_queue_paused_queues'),
    to_regclass('kinetis_queue_schema'), to_regclass('kinetis_queue_state_records'),
    to_regclass('kinetis_queue_groups'), to_regclass('kinetis_queue_group_arrivals'), to_regclass('kinetis_queue_inbox')
  )
  and has_schema_privilege(grantee, relnamespace, 'usage')
  and (
    has_any_column_privilege(grantee, tables.oid, 'select, insert, update')
    or has_table_privilege(grantee, tables.oid, 'delete, truncate')
  )
  and (not relrowsecurity or exists (select from pg_policy where polrelid = tables.oid))
order by 1, 2;

-- name: writeAccess
-- Returns why this session may be read-only. `source` says where default_transaction_read_only was set.
select
  pg_is_in_recovery() as is_replica,
  setting = 'on' and source in ('user', 'database user', 'client', 'session') as is_own_setting,
  coalesce(has_any_column_privilege(to_regclass(:table::text), 'insert'), false) as may_insert
from pg_settings
where name = 'default_transaction_read_only';

-- name: oldestTransaction
-- Returns the oldest transaction of this database, as far as this user may see. `is_partial` says that some are hidden.
-- `waiters` counts the sessions that have waited five seconds for a lock on any table, if that transaction blocks some of them.
with
  sessions as (
    select * from pg_stat_activity
    where datname = current_database() and usename is not null and pid <> pg_backend_pid()
  ),
  waiting as (
    select pid, query_start from sessions
    where wait_event_type = 'Lock' and query_start < statement_timestamp() - interval '5 s'
  ),
  blockers as (select unnest(pg_blocking_pids(pid)) as pid from (select pid from waiting order by query_start limit 20) as longest)
select
  pid, application_name as application, state, extract(epoch from statement_timestamp() - xact_start)::integer as seconds,
  case when pid in (select pid from blockers except select pid from waiting) then (select count(*) from waiting) end as waiters,
  exists (select from sessions where backend_start is null) as is_partial
from sessions
order by xact_start nulls last
limit 1;

-- name: lockHolders
-- Returns the locks of other transactions on the tables. Those that wait for no one come first, and then the oldest. It takes
-- no lock on the tables. A prepared transaction has no pid, and another user's has no age without pg_read_all_stats.
with
  locks as materialized (select * from pg_locks),
  ours as (
    select locks.*, relname::text as table_name
    from locks join pg_class on pg_class.oid = relation
    where
      locktype = 'relation' and database = (select oid from pg_database where datname = current_database())
      and relation in (select to_regclass(name) from unnest(:tables::text[]) as name)
  ),
  waiters as (
    select pid from locks join pg_stat_activity using (pid)
    where
      not granted and pid in (select pid from ours) and mode <> 'ShareUpdateExclusiveLock' and locktype <> 'virtualxid'
      and coalesce(query_start < statement_timestamp() - interval '0.5 s', true)
    order by mode = 'AccessExclusiveLock' desc, query_start
    limit 20
  )
select
  pid, application_name as application, state, extract(epoch from statement_timestamp() - xact_start)::integer as seconds,
  table_name, mode, virtualtransaction as transaction_id, wait_event, query_start::text,
  (
    select string_agg(transactionid::text, ',') from locks
    where locks.virtualtransaction = ours.virtualtransaction and locks.granted
  ) as xids,
  coalesce(pid, 0) in (select unnest(pg_blocking_pids(waiters.pid)) from waiters) as is_blocking
from ours left join pg_stat_activity using (pid)
where granted
order by coalesce(pid in (select pid from locks where not granted), false), xact_start nulls first
limit 200;

-- name: policies
-- Returns a row for each policy of the tables with row-level security, or one without a name for a table that has none.
-- is_active: it applies to this user. command: r (select), a (insert), w (update), d (delete) or * (all).
select
  table_name, current_user::text as user_name, row_security_active(relation) as is_active,
  has_any_column_privilege(relation, 'select') as may_select, has_any_column_privilege(relation, 'insert') as may_insert,
  has_any_column_privilege(relation, 'update') as may_update, has_table_privilege(relation, 'delete') as may_delete,
  polname::text as name, polcmd::text as command,
  polpermissive as is_permissive, pg_get_expr(polqual, polrelid) as condition, pg_get_expr(polwithcheck, polrelid) as new_row_condition,
  exists (
    select from unnest(polroles) as role where case when role = 0 then true else pg_has_role(role, 'usage') end
  ) as is_for_user,
  exists (
    select from pg_depend where classid = 'pg_policy'::regclass and objid = pg_policy.oid and refobjid = relation and refobjsubid > 0
  ) as reads_row
from @include queueTables join pg_class on pg_class.oid = relation left join pg_policy on polrelid = relation
where relrowsecurity
order by table_name, polname;

-- name: serverId
-- The checks of a new connection and of the application's transaction include this.
select @include serverId;

-- name: sequences
-- Returns the quoted name of each table's sequence, and what this user may do with both. With a cache, the values of a sequence
-- are not in order, so one of them shows nothing.
select
  table_name, seqrelid::regclass::text as name, @include serverId as server,
  has_sequence_privilege(seqrelid, 'select') as may_read,
  has_sequence_privilege(seqrelid, 'usage, update') and seqcache = 1 and may_write as may_use,
  has_sequence_privilege(seqrelid, 'update') and may_write as may_advance,
  has_column_privilege(relation, attnum, 'select') as may_read_rows,
  has_table_privilege(relation, 'insert') and seqcache = 1 and may_write as may_insert,
  has_table_privilege(relation, 'select') and has_table_privilege(relation, 'insert')
  and has_any_column_privilege(relation, 'update') and has_table_privilege(relation, 'delete') and may_write as may_move
from @include queueTables
cross join (select current_setting('transaction_read_only') = 'off' as may_write) as session
join pg_attribute on attrelid = relation and attname = case when table_name = 'inbox' then 'id' else 'seq' end
join pg_depend on refclassid = 'pg_class'::regclass and refobjid = relation and refobjsubid = attnum and classid = refclassid
join pg_sequence on seqrelid = objid
order by table_name;
