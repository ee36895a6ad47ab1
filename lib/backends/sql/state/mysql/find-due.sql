-- Returns the records of a kind that became due first, without a lock.
select kind, name, version, value, updated_at, kinetis_now() as now
from kinetis_queue_state_records force index (kinetis_queue_state_records_due)
where kind = :kind and due_at <= kinetis_now() and (expires_at is null or expires_at > kinetis_now())
order by due_at
limit :limit;
