-- Returns the first ready jobs of each group, in any order.
select wanted.group_name, jobs.seq, jobs.rank
from unnest(:groups::text[]) as wanted (group_name)
cross join lateral (
  select seq, rank from kinetis_queue_jobs
  where group_state = 0 and queue = :queue and group_name = wanted.group_name
  order by rank desc, seq
  limit :limit
) as jobs;
