-- name: server
-- Returns the size in bytes that a statement must stay below on this connection, and the server's version.
select greatest(@@max_allowed_packet, @@net_buffer_length) as packet_bytes, version() as version;

-- name: findSchema
-- Returns a row if the table exists.
select 1 as present from information_schema.tables where table_schema = coalesce(:schema, database()) and table_name = :table;

-- name: defaultSchema
-- Returns the database of this connection.
select database() as schema_name;

-- name: findTables
-- Returns the tables whose names end with the suffix, in all databases that this user may see. Result: schema_name, table_name.
select table_schema as schema_name, table_name as table_name from information_schema.tables
where right(table_name, char_length(:suffix)) = :suffix
order by 1, 2;

-- name: lockMigration
-- Waits until no other process is migrating.
select get_lock(:name, :seconds) as held;

-- name: unlockMigration
-- Releases the migration lock.
select release_lock(:name) as released;

-- name: durability
-- Returns the settings that decide whether a commit survives a crash.
select
  @@innodb_flush_log_at_trx_commit as flush_log,
  @@sync_binlog as sync_binlog,
  @@log_bin as log_bin;

-- name: publicGrants
-- Returns the queue's tables that MariaDB's PUBLIC role can use, as far as this user may see the grants of others.
-- Result: grantee, table_name.
select distinct 'PUBLIC' as grantee, ours.table_name as table_name
from information_schema.tables as ours
join (
  select grantee, privilege_type, '%' as in_schema, null as on_table from information_schema.user_privileges
  union all
  select grantee, privilege_type, table_schema, null from information_schema.schema_privileges
  union all
  select grantee, privilege_type, table_schema, table_name from information_schema.table_privileges
  union all
  select grantee, privilege_type, table_schema, table_name from information_schema.column_privileges
) as grants on ours.table_schema like grants.in_schema and ours.table_name = coalesce(grants.on_table, ours.table_name)
where
  ours.table_schema = coalesce(:schema, database()) and ours.table_name in (:tables)
  and grants.grantee = '''PUBLIC''@''''' and grants.privilege_type in ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'DROP')
order by 2;

-- name: ascendingIndexes
-- Returns the indexes of the table of jobs that store `rank` in ascending order, as MariaDB does before version 10.8.
select index_name as index_name from information_schema.statistics
where table_schema = coalesce(:schema, database()) and table_name = :table and column_name = :column and collation = 'A';
