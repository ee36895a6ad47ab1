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

-- name: writeAccess
-- Returns whether the server is read-only. An administrator can write nevertheless.
select kinetis_is_read_only() as is_read_only;

-- name: oldestTransaction
-- Returns the oldest transaction that waits for no lock, unless its connection has chosen another database.
-- It needs the PROCESS privilege.
select
  id as pid, if(command = 'Sleep', 'idle in transaction', 'active') as state,
  timestampdiff(second, trx_started, convert_tz(utc_timestamp(), '+00:00', 'SYSTEM')) as seconds
from information_schema.innodb_trx join information_schema.processlist on id = trx_mysql_thread_id
where
  id <> connection_id() and (db is null or db in (:schema, database()))
  and trx_state <> 'LOCK WAIT' and coalesce(processlist.state, '') not like 'Waiting for%lock'
order by trx_started
limit 1;

-- name: stuckCommit
-- Returns a connection that waits for disk space, or else the longest commit. While the binary log cannot be written, the server
-- keeps every commit waiting, without an error. Other users' connections are hidden without the PROCESS privilege.
select id as pid, state like '%space' as needs_space
from information_schema.processlist
where
  state in ('Waiting for someone to free space', 'Waiting for disk space')
  or (state in ('Commit', 'waiting for handler commit', 'Writing to binlog') and time >= :seconds)
order by needs_space desc, time desc
limit 1;

-- name: rowLockHolder
-- Returns the oldest transaction for whose rows in the tables another one waits. The view has a collation of its own.
select
  blocking_pid as pid, if(blocking_query is null, 'idle in transaction', 'active') as state,
  timestampdiff(second, blocking_trx_started, convert_tz(utc_timestamp(), '+00:00', 'SYSTEM')) as seconds,
  substring_index(replace(locked_table, '`', ''), '.', -1) as table_name
from sys.x$innodb_lock_waits
where
  cast(substring_index(replace(locked_table, '`', ''), '.', 1) as binary) = coalesce(:schema, database())
  and cast(substring_index(replace(locked_table, '`', ''), '.', -1) as binary) in (:tables)
order by blocking_trx_started
limit 1;

-- name: tableLockHolder
-- Returns the connection with a lock on the table, or the global read lock, that does not wait itself. A lock that keeps
-- others out comes first. MariaDB has the performance schema off by default, and shows `lock tables … read` as a shared lock.
select
  processlist_id as pid, concat(if(processlist_command = 'Sleep', 'idle', 'active'), ' for ', processlist_time, ' s') as state,
  lock_type in ('SHARED_READ', 'SHARED_WRITE') as is_shared
from performance_schema.metadata_locks join performance_schema.threads on thread_id = owner_thread_id
where
  lock_status = 'GRANTED' and coalesce(processlist_state, '') not like 'Waiting for%lock'
  and (
    (object_type = 'GLOBAL' and lock_type = 'SHARED') or lock_type like '%FTWRL%'
    or (object_schema = coalesce(:schema, database()) and object_name = :table)
  )
order by is_shared, processlist_time desc
limit 1;

-- name: sampleJobs
-- Returns some running jobs and some that have been ready for a while. Of the ready ones, it takes each queue's last in the
-- sample, because a worker skips a row while the check locks it.
select max(seq) as seq
from (select seq, queue, state, due_at from kinetis_queue_jobs order by seq limit 200) as oldest
where state = 2 or (state = 0 and due_at < kinetis_now() - 5000)
group by queue, if(state = 2, seq, 0);

-- name: unlockedJobs
-- Returns those of the jobs that no other transaction has locked. Outside a transaction, it keeps no lock.
select seq from kinetis_queue_jobs force index (primary) where seq in (:seqs) for update skip locked;

-- name: jobVersions
-- Returns those of the jobs that still exist. A new version shows that a lock on the row has ended in the meantime.
select seq, state = 2 as is_running, concat_ws(':', seq, state, serial, due_at) as version
from kinetis_queue_jobs force index (primary) where seq in (:seqs);
