-- Returns the next queue by name that has failed jobs.
select queue from kinetis_queue_failed_jobs where queue > :queue order by queue limit 1;
