-- name: save
-- Writes the rows of groups. given: a JSON list of [group, due_at, turn, full_at, paused_until, held_by, last_turn, limits].
replace into kinetis_queue_groups (group_name, queue, due_at, turn, full_at, paused_until, held_by, last_turn, limits)
select value ->> 0, :queue, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7
from json_each(:given);
