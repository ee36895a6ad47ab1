-- name: countInbox
-- Counts the rows by queue. A row is postponed until its retry_at.
select
  queue,
  sum(case when retry_at <= kinetis_now() then 1 else 0 end) as ready,
  sum(case when retry_at <= kinetis_now() then 0 else 1 end) as postponed,
  kinetis_now() - /*if mysql: 1000 * unix_timestamp */ (min(inserted_at)) as oldest_ms
from kinetis_queue_inbox
group by queue;

-- name: readRows
-- Returns rows in the order of their ids, and locks nothing.
select @include inboxColumns
from kinetis_queue_inbox as inbox /*if sqlite: indexed by kinetis_queue_inbox_id */ /*if mysql: force index (primary) */
where inbox.id >= /*if postgresql: :from::bigint */ /*if mysql: cast(:from as signed) */ /*if sqlite: cast(:from as integer) */
order by inbox.id
limit /*if postgresql sqlite: kinetis_limit() */ /*if mysql: :limit */;

-- name: waitForRows
-- Locks rows, and returns the ids of those that are left when other transactions have released them.
select /*if postgresql: id */ /*if sqlite: cast(id as text) as id */
from /*if postgresql: kinetis_queue_inbox where id = any ((select :ids::bigint[])::bigint[]) for update */
  /*if sqlite: kinetis_queue_inbox indexed by kinetis_queue_inbox_id where id in (select value from json_each(:given)) */;

-- name: removeRows
-- Deletes rows that this transaction has locked.
delete from kinetis_queue_inbox /*if sqlite: indexed by kinetis_queue_inbox_id */
where id /*if postgresql: = any ((select :ids::bigint[])::bigint[]) */ /*if sqlite: in (select value from json_each(:given)) */;

-- name: postponeRows
-- Sets the two times of rows. A null leaves that time as it is.
update kinetis_queue_inbox /*if sqlite: indexed by kinetis_queue_inbox_id */
set grace_from = coalesce(:graceFrom, grace_from), retry_at = coalesce(kinetis_now() + :retryInMs, retry_at)
where id /*if postgresql: = any ((select :ids::bigint[])::bigint[]) */ /*if sqlite: in (select value from json_each(:given)) */;

-- name: failRow
-- Stores the failed job of a row that this transaction has locked. The body is followed by maxLength characters of the row's
-- arguments, and may be null.
insert into kinetis_queue_failed_jobs (
  id, queue, v, serial, attempts, deferrals, grace_rounds, priority, body, cause, error, message, failed_at
)
select
  :jobId, :queue, :v, 0, 0, 0, 0, 0,
  coalesce(
    /*if postgresql sqlite: :body || coalesce(substr(args, 1, :maxLength), '') */
    /*if mysql: concat(:body, coalesce(substr(args, 1, :maxLength), '')) */,
    substr(args, 1, :maxLength), ''
  ),
  :cause, :error, :message, kinetis_now()
from kinetis_queue_inbox where id = /*if postgresql sqlite: :id */ /*if mysql: cast(:id as signed) */;

-- name: readFailedRow
-- Returns the body of a failed job that this transaction has locked, unless its row is oversized.
select @include failedBody as body from kinetis_queue_failed_jobs where seq = :seq and v <> 0;

-- name: insertRow
-- Puts a failed row back. runAt: seconds since 1970.
-- The arguments of a large row come from the failed job at seq.
insert into kinetis_queue_inbox (name, args, queue, priority, unique_key, metadata, run_at, on_duplicate)
values (
  :name,
  coalesce(:args, (
    select substr(body, 1 + /*if postgresql: strpos(body, chr(10)) */ /*if sqlite: instr(body, char(10)) */
      /*if mysql: instr(body, char(10 using utf8mb4)) */)
    from kinetis_queue_failed_jobs where seq = :seq and v = -1
  )),
  :queue, :priority, :uniqueKey, :metadata,
  /*if postgresql: to_timestamp(:runAt) */ /*if mysql: from_unixtime(:runAt) */
  /*if sqlite: datetime(:runAt, 'unixepoch', 'subsec') */, :onDuplicate
);

-- name: listPostponedRows
-- Returns the postponed rows that have one of the names and one of the keys. It reads all postponed rows of those names.
select
  /*if postgresql: id, name */ /*if mysql: cast(id as char) as id, rtrim(name) as name */
  /*if sqlite: cast(id as text) as id, name */, queue, unique_key
from kinetis_queue_inbox /*if sqlite: indexed by kinetis_queue_inbox_name */ /*if mysql: force index (kinetis_queue_inbox_name) */
where name /*if postgresql: = any ((select :names::text[])::text[]) */ /*if mysql: in (:names) */
  /*if sqlite: in (select value from json_each(:givenNames) as given) */
  and retry_at > 0 and kinetis_is_given(unique_key);
