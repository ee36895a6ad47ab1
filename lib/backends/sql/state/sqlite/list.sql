-- Returns the records of a group that follow a position and a name, in order.
select name, version, value, updated_at, kinetis_now() as now, list_position
from kinetis_queue_state_records
where
  kind = :kind and list_group = :group and (list_position, name) > (:position, :name)
  and (expires_at is null or expires_at > kinetis_now())
order by list_position, name
limit :limit;
