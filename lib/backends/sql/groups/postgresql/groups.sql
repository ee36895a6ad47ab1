-- name: lock
-- Locks the queue's own row, and creates it if it is missing. Only the holder of this lock changes the queue's groups.
insert into kinetis_queue_groups (group_name, queue, due_at, turn)
select '', :queue, 0, 0
where @include configureRound
on conflict (group_name, queue) do update set turn = 0 where false;

-- name: tryLock
-- Locks and returns the queue's own row, unless it is locked already.
select 1 as locked from kinetis_queue_groups
where group_name = '' and kinetis_is_queue(queue) and (select @include configureRound)
for update skip locked;

-- name: save
-- Writes the rows of groups. given: a JSON list of [group, due_at, turn, full_at, paused_until, held_by, last_turn, limits].
insert into kinetis_queue_groups (group_name, queue, due_at, turn, full_at, paused_until, held_by, last_turn, limits)
select
  value ->> 0, :queue, (value ->> 1)::bigint, (value ->> 2)::bigint, (value ->> 3)::double precision,
  (value ->> 4)::bigint, value ->> 5, (value ->> 6)::bigint, value ->> 7
from jsonb_array_elements(:given::jsonb)
on conflict (group_name, queue) do update set
  due_at = excluded.due_at, turn = excluded.turn, full_at = excluded.full_at, paused_until = excluded.paused_until,
  held_by = excluded.held_by, last_turn = excluded.last_turn, limits = excluded.limits;
