-- Returns the oldest failed jobs of a queue in a range of positions.
select seq from kinetis_queue_failed_jobs
where queue = :queue and seq > :after and seq <= :last
order by seq
limit (select :limit::bigint);
