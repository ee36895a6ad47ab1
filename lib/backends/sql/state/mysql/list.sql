-- Returns the records of a group that follow a position and a name, in order. A row comparison would not use the index.
select name, version, value, updated_at, kinetis_now() as now, list_position
from kinetis_queue_state_records force index (kinetis_queue_state_records_list)
where
  kind = :kind and list_group = :group and (list_position > :position or (list_position = :position and name > :name))
  and (expires_at is null or expires_at > kinetis_now())
order by list_position /*if reversed: desc */, name /*if reversed: desc */
limit :limit /*if sliced: offset :offset */;
