-- Returns records from the end of a group, back to a position and a name, without a lock.
select kind, name, version, updated_at
from kinetis_queue_state_records force index (kinetis_queue_state_records_list)
where kind = :kind and list_group = :group and (list_position > :position or (list_position = :position and name >= :name))
order by list_position desc, name desc
limit :limit;
