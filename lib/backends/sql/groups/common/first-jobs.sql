-- Returns the first ready jobs of one group.
select group_name, seq, jobs.rank
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_group) */
where group_state = 0 and queue = :queue and group_name = :group
order by jobs.rank desc, seq
limit /*if sqlite: + */ :limit;
