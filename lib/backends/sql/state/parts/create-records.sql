-- Inserts the other records of `accepted`, in order. It fails if another connection has just created one of them.
insert into kinetis_queue_state_records (kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value)
select kind, name, version, updated_at, due_at, expires_at, list_group, list_position, value
from accepted where not has_row and version is not null
