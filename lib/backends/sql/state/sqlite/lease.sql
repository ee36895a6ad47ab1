-- Leases the records of a kind that became due first. Result: those records, in any order.
update kinetis_queue_state_records
set due_at = kinetis_now() + :leaseMs
where rowid in (
  select rowid from kinetis_queue_state_records
  where kind = :kind and due_at <= kinetis_now() and (expires_at is null or expires_at > kinetis_now())
  order by due_at
  limit :limit
)
returning name, version, value, updated_at, kinetis_now() as now;
