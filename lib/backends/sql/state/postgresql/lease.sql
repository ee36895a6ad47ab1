-- Leases the records of a kind that became due first, and skips locked rows. Result: those records, in any order.
-- The limit is a subquery, which keeps the planner from sorting all due rows when it estimates that they are few.
-- The redundant ranges are explained in next-due.sql.
update kinetis_queue_state_records
set due_at = kinetis_now() + :leaseMs::bigint
where ctid = any (array(
  select ctid from kinetis_queue_state_records
  where
    kind = :kind and due_at between (select -9007199254740991) and (select kinetis_now())
    and (expires_at is null or expires_at > kinetis_now())
  order by due_at
  limit (select :limit::bigint)
  for update skip locked
))
returning name, version, value, updated_at, kinetis_now() as now;
