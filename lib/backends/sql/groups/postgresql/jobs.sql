-- name: firstJobs
-- Returns the first ready jobs of each group, in any order.
select wanted.group_name, jobs.seq, jobs.rank
from unnest(:groups::text[]) as wanted (group_name)
cross join lateral (
  select seq, rank from kinetis_queue_jobs
  where group_state = 0 and queue = :queue and group_name = wanted.group_name
  order by rank desc, seq
  limit :limit
) as jobs;

-- name: clear
-- Deletes a batch of grouped jobs. state: 0 (ready) or 1 (delayed). The order makes the planner use the index.
delete from kinetis_queue_jobs
where seq = any (array(
  select seq from kinetis_queue_jobs
  where group_state = :state and queue = :queue /*if of group: and group_name = :group */
  order by group_name, rank desc, seq
  limit (select :limit::bigint)
  for update skip locked
));
