-- Returns a row if the queue has a grouped job. It also runs on tables of version 1.
select 1 as found from kinetis_queue_jobs
where queue = :queue and state > 0 and state = 2 and due_at >= kinetis_group_ready()
order by due_at
limit 1;
