-- It does not affect any row, but fails without the permission to push.
insert into kinetis_queue_jobs (
  id, queue, state, due_at, `rank`, v, serial, attempts, deferrals, grace_rounds, priority, stored_at, body
)
select '', '', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, '' from (select 0 as never) as no_row where never = 1;
