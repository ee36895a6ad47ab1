-- name: lock
-- Creates the queue's own row if it is missing. The transaction already has the only write lock.
insert into kinetis_queue_groups (group_name, queue, due_at, turn) values ('', :queue, 0, 0)
on conflict do nothing;

-- name: wake
-- Puts groups at the end of the line, unless they are in it already. given: a JSON list of [group, turn].
insert into kinetis_queue_groups as existing (group_name, queue, due_at, turn)
select value ->> 0, :queue, :now, value ->> 1 from json_each(:given) where true
on conflict (group_name, queue) do update set due_at = excluded.due_at, turn = excluded.turn
where existing.due_at > excluded.due_at;

-- name: save
-- Writes the rows of groups. given: a JSON list of [group, due_at, turn, full_at, paused_until, held_by, last_turn, limits].
replace into kinetis_queue_groups (group_name, queue, due_at, turn, full_at, paused_until, held_by, last_turn, limits)
select value ->> 0, :queue, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 5, value ->> 6, value ->> 7
from json_each(:given);
