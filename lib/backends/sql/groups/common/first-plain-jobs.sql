-- Locks and returns the first ready jobs that have no group. A worker without limits may be reserving them too.
select '' as group_name, seq, jobs.rank
from kinetis_queue_jobs jobs /*if mysql: force index (kinetis_queue_jobs_ready) */
where queue = :queue and state = 0
order by jobs.rank desc, seq
limit /*if sqlite: + */ :limit
/*if postgresql mysql: for update skip locked */;
