-- Returns the first and the last position of a queue's jobs. Each half has an index.
select min(seq) as first_seq, max(seq) as last_seq
from (
  select seq from kinetis_queue_jobs where queue = :queue and state = 0
  union all
  select seq from kinetis_queue_jobs where queue = :queue and state > 0
) as of_queue;
