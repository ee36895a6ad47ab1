-- Returns the next rows of all queues. A condition on the queue would leave no bound on the rows that it reads.
select seq, v, queue, state, due_at, token, kinetis_now() as now
from kinetis_queue_jobs
where seq > :after
order by seq
limit kinetis_limit();
