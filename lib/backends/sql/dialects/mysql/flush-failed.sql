-- Deletes a batch of failed jobs.
delete from kinetis_queue_failed_jobs /*if of queue: where queue = :queue */ order by seq limit :limit;
