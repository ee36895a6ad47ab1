-- Returns the rows of a queue that are due in this state, oldest first. It takes no lock, because InnoDB would also lock the
-- row after the range, which is a job that another worker is running.
select seq from kinetis_queue_jobs
where queue = :queue and state = :state and due_at <= kinetis_now()
order by due_at
limit :limit;
