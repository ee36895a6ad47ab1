-- Returns a batch of a queue's failed jobs up to a position. Rows that another worker has locked are skipped.
select seq, queue from kinetis_queue_failed_jobs
where queue = :queue and seq <= :seq
order by seq
limit :limit
for update skip locked;
