-- Returns the first and the last position of a group's waiting jobs.
select min(seq) as first_seq, max(seq) as last_seq
from kinetis_queue_jobs where group_state in (0, 1) and queue = :queue and group_name = :group;
