-- Returns the position of the newest failed job, or null.
select max(seq) as seq from kinetis_queue_failed_jobs;
