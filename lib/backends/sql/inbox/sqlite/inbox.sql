-- name: listNewRows
-- Returns rows in the order of their ids, from the first new row that has one of the names. It takes one index lookup for each
-- name, so the rows of other services cost nothing while they wait. The caller picks the rows that are its own.
select cast(id as text) as id, name, retry_at, length(cast(args as blob)) as bytes
from kinetis_queue_inbox as inbox indexed by kinetis_queue_inbox_id
where inbox.id >= (
  select min((
    select id from kinetis_queue_inbox indexed by kinetis_queue_inbox_name
    where name = given.value and retry_at = 0 order by id limit 1
  ))
  from json_each(:givenNames) as given
)
order by inbox.id
limit kinetis_limit();

-- name: listDueRows
-- Returns the postponed rows with one of the names that are due. It adds the rows of the queues that have another name, if their
-- grace is over or has not begun. `default` includes the rows without a queue.
select cast(id as text) as id, length(cast(args as blob)) as bytes from (
  select id, args from kinetis_queue_inbox indexed by kinetis_queue_inbox_name
  where name in (select value from json_each(:givenNames) as given) and retry_at between 1 and kinetis_now()
  union all
  select inbox.id, args
  from json_each(:givenQueues) as given cross join kinetis_queue_inbox as inbox indexed by kinetis_queue_inbox_queue
  where queue is given.value and @include isUnknownInboxRow
)
limit kinetis_limit();

-- name: lockRows
-- Returns rows. The transaction already has the only write lock.
select @include inboxColumns
from (select value as wanted from json_each(:given)) as given
cross join kinetis_queue_inbox as inbox indexed by kinetis_queue_inbox_id on inbox.id = given.wanted;

-- name: findOnDuplicate
-- Returns whether the table has the column, or null if there is no table.
select max(name = 'on_duplicate') as present from pragma_table_info('kinetis_queue_inbox');

-- name: addOnDuplicate
-- Adds the column that migration 0005 leaves to the queue.
alter table kinetis_queue_inbox add column on_duplicate text;
