-- Counts the ready jobs of a queue that have a negative rank.
select count(*) as jobs from kinetis_queue_jobs ready where ready.queue = :queue and ready.state = 0 and ready.rank < 0;
