-- Returns the oldest failed jobs in a range of positions.
select seq from kinetis_queue_failed_jobs where seq > :after and seq <= :last order by seq limit :limit;
