-- Returns the row of one group.
select group_name, due_at, turn, full_at, paused_until, held_by
from kinetis_queue_groups
where group_name = :group and queue = :queue;
