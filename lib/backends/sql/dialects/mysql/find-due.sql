-- Rows of a queue that are due in this state, oldest first. Without a lock: InnoDB would also lock the row behind the range,
-- which is a job that another worker runs.
select seq from kinetis_queue_jobs
where queue = :queue and state = :state and due_at <= kinetis_now()
order by due_at
limit :limit;
