-- Makes a delayed job ready now. With a bare `state`, stale statistics can make the planner read all delayed jobs.
update kinetis_queue_jobs /*if sqlite: indexed by kinetis_queue_jobs_id */
set
  state = 0,
  due_at = kinetis_now(),
  serial = kinetis_next_serial()
where id = :id and queue = :queue and state + 0 = 1 and due_at > kinetis_now();
