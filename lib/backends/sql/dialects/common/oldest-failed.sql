-- Returns the oldest failed jobs in a range of positions.
select seq, failed_at, kinetis_now() as now from kinetis_queue_failed_jobs
where /*if of queue: queue = :queue and */ seq > :after and seq <= :last
order by seq
limit kinetis_limit();
