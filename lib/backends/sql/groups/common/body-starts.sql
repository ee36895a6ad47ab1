-- Returns the first characters of each job's body, which contain the job's name.
select seq, substr(body, 1, 1000) as body_start
from kinetis_queue_jobs /*if mysql: force index (primary) */
where kinetis_seq_is_given();
