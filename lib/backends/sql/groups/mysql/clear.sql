-- Deletes a batch of grouped jobs. state: 0 (ready) or 1 (delayed).
delete from kinetis_queue_jobs where group_state = :state and queue = :queue limit :limit;
