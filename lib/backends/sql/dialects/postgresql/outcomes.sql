-- name: oldestOutcomes
-- Returns the oldest outcome of each queue, with one index lookup for each name. A join on the ids would read the whole table
-- after a vacuum has recorded it as empty. The redundant ranges are explained in `reserve`.
with recursive oldest as (
  (
    select id, queue, finished_at, expires_at from kinetis_queue_outcomes
    where queue between (select '') and (select '~')
      and finished_at between (select -9007199254740991) and (select 9007199254740991)
    order by queue, finished_at, id
    limit 1
  )
  union all
  select later.* from oldest cross join lateral (
    select id, queue, finished_at, expires_at from kinetis_queue_outcomes
    where queue > oldest.queue and queue <= (select '~')
      and finished_at between (select -9007199254740991) and (select 9007199254740991)
    order by queue, finished_at, id
    limit 1
  ) as later
)
select id, queue, finished_at, expires_at, '' as value, kinetis_now() as now from oldest;
