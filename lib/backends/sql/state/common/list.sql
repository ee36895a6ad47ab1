-- Returns the records of a group that follow a position and a name, in order.
-- The redundant ranges are explained in next-due.sql.
select name, version, value, updated_at, kinetis_now() as now, list_position
from kinetis_queue_state_records
where
  kind = :kind and list_group = :group and (list_position, name) > (:position, :name)
  /*if postgresql: and list_group between :group and :group and kind between :kind and :kind */
  and (expires_at is null or expires_at > kinetis_now())
order by list_position /*if reversed: desc */, name /*if reversed: desc */
limit :limit /*if sliced: offset :offset */;
