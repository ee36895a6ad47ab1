-- name: listNewRows
-- Returns rows in the order of their ids, from the first new row that has one of the names. It takes one index lookup for each
-- name, so the rows of other services cost nothing while they wait. The caller picks the rows that are its own.
-- The range on retry_at keeps the planner from searching the primary key for a name.
select id, name, retry_at, octet_length(args) as bytes from kinetis_queue_inbox
where id >= (
  select min((
    select id from kinetis_queue_inbox
    where name = wanted and retry_at between 0 and 0 order by retry_at, id limit 1
  ))
  from unnest((select :names::text[])) as given (wanted)
)
order by id
limit kinetis_limit();

-- name: listDueRows
-- Returns the postponed rows with one of the names that are due. It adds the rows of the queues that have another name, if their
-- grace is over or has not begun. `default` includes the rows without a queue.
select id, octet_length(args) as bytes from (
  select due.* from unnest((select :names::text[])) as given (wanted), lateral (
    select id, args from kinetis_queue_inbox
    where name = wanted and retry_at between 1 and kinetis_now() order by retry_at, id limit kinetis_limit()
  ) as due
  union all
  select other.* from unnest((select :queues::text[])) as given (wanted), lateral (
    select id, args from kinetis_queue_inbox
    where queue = wanted and @include isUnknownInboxRow order by grace_from limit kinetis_limit()
  ) as other
  union all (
    select id, args from kinetis_queue_inbox
    where queue is null and 'default' = any ((select :queues::text[])::text[]) and @include isUnknownInboxRow
    order by queue, grace_from limit kinetis_limit()
  )
) as found
limit kinetis_limit();

-- name: lockRows
-- Locks and returns rows, except those that another transaction has locked.
select @include inboxColumns
from kinetis_queue_inbox where id = any ((select :ids::bigint[])::bigint[])
for update skip locked;
