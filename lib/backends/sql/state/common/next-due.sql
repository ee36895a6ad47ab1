-- Returns the clock and the earliest due time of a kind, without a lock. Result: now, due_at.
select kinetis_now() as now, (
  select due_at from kinetis_queue_state_records
  where kind = :kind and due_at is not null and (expires_at is null or expires_at > kinetis_now())
  order by due_at
  limit 1
) as due_at;
