-- Returns the groups with the most waiting jobs. total: the number of all groups that have jobs.
-- holder_retry_in_ms: how long the job that holds an ordered group is still delayed. `+ 0` keeps the planner on the id.
select
  sizes.group_name, sizes.waiting, sizes.running, sizes.total, turns.full_at, turns.paused_until,
  (
    select jobs.due_at - kinetis_group_timed() - kinetis_now()
    from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_id) */
    where id = turns.held_by and jobs.queue = turns.queue and jobs.group_name = turns.group_name and group_state + 0 = 1
    limit 1
  ) as holder_retry_in_ms
from (
  select
    group_name,
    count(case when group_state <> 2 then 1 end) as waiting,
    count(case when group_state = 2 then 1 end) as running,
    count(*) over () as total
  from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_group) */
  where group_state in (0, 1, 2) and queue = :queue
  group by group_name
  order by waiting desc, group_name
  limit /*if sqlite: + */ :limit
) as sizes
left join kinetis_queue_groups turns on turns.group_name = sizes.group_name and turns.queue = :queue
order by sizes.waiting desc, sizes.group_name;
