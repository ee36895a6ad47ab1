-- Puts groups at the end of the line, unless they are in it already. given: a JSON list of [group, turn].
insert into kinetis_queue_groups as existing (group_name, queue, due_at, turn)
select value ->> 0, :queue, :now, (value ->> 1)::bigint from json_array_elements(:given::json)
on conflict (group_name, queue) do update set due_at = excluded.due_at, turn = excluded.turn
where existing.due_at > excluded.due_at;
