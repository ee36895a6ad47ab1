-- Returns a batch of failed jobs that are older than the retention. Rows that another worker has locked are skipped.
select seq, queue from kinetis_queue_failed_jobs
where failed_at < kinetis_now() - :maxAgeMs
order by failed_at
limit :limit
for update skip locked;
