-- Returns the newest of a queue's failed jobs that exceed the maximum count.
select seq from kinetis_queue_failed_jobs where queue = :queue order by seq desc limit 1 offset :offset;
