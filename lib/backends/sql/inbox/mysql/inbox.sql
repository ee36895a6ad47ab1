-- name: firstNewRow
-- Returns the first new row that has one of the names, with one index lookup for each name.
select cast(min((
  select id from kinetis_queue_inbox force index (kinetis_queue_inbox_name)
  where name = given.wanted and retry_at = 0 order by name, retry_at, id limit 1
)) as char) as id
from json_table(
  :givenNames, '$[*]' columns (wanted varchar(255) character set utf8mb4 collate utf8mb4_bin path '$')
) as given;

-- name: listNewRows
-- Returns rows in the order of their ids, from the result of `firstNewRow`. A subquery would not give a range of the index.
-- It returns nothing if an earlier row has been committed since, because later rows of that transaction would overtake it.
-- The collation ignores trailing spaces, so the worker must too.
select cast(id as char) as id, rtrim(name) as name, retry_at, length(args) as bytes
from kinetis_queue_inbox inbox force index (primary)
where inbox.id >= cast(:first as signed) and not exists (
  select 1 from kinetis_queue_inbox earlier force index (kinetis_queue_inbox_name)
  where earlier.name in (:names) and earlier.retry_at = 0 and earlier.id < cast(:first as signed)
)
order by inbox.id
limit :limit;

-- name: listDueRows
-- Returns the postponed rows with one of the names that are due. It adds the rows of the queues that have another name, if their
-- grace is over or has not begun. `default` includes the rows without a queue.
-- MariaDB runs the second part even if the first has filled the page. Without the subquery, it would read all due rows.
(
  select cast(id as char) as id, length(args) as bytes from kinetis_queue_inbox force index (kinetis_queue_inbox_name)
  where name in (:names) and retry_at between 1 and kinetis_now()
  limit :limit
) union all (
  select cast(id as char), length(args) from kinetis_queue_inbox force index (kinetis_queue_inbox_queue)
  where (queue in (:queues) or (queue is null and 'default' in (:queues))) and @include isUnknownInboxRow
    and (
      select 1 from kinetis_queue_inbox due force index (kinetis_queue_inbox_name)
      where due.name in (:names) and due.retry_at between 1 and kinetis_now() limit 1 offset :limit
    ) is null
  limit :limit
)
limit :limit;

-- name: lockRows
-- Locks and returns rows, except those that another transaction has locked.
select @include inboxColumns
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_inbox inbox force index (primary) on id = given.wanted
for update /*!80001 of inbox */ skip locked;

-- name: waitForRows
-- Locks rows, and returns the ids of those that are left when other transactions have released them.
select cast(id as char) as id
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_inbox inbox force index (primary) on id = given.wanted
for update /*!80001 of inbox */;

-- name: removeRows
-- Deletes rows that this transaction has locked. A scan of a small table would wait for the rows of open transactions.
delete kinetis_queue_inbox
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_inbox force index (primary) on id = given.wanted;

-- name: postponeRows
-- Sets the two times of rows. A null leaves that time as it is.
update json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_inbox force index (primary) on id = given.wanted
set grace_from = coalesce(:graceFrom, grace_from), retry_at = coalesce(kinetis_now() + :retryInMs, retry_at);
