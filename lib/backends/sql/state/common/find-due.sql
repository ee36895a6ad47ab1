-- Returns the records of a kind that became due first, without a lock. postgresql/lease.sql explains the subqueries.
select name, version, value, updated_at, kinetis_now() as now
from kinetis_queue_state_records
where
  kind = :kind and due_at between (select -9007199254740991) and (select kinetis_now())
  and (expires_at is null or expires_at > kinetis_now())
order by due_at
limit (select cast(:limit as bigint));
