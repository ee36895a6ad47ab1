-- Writes the rows of groups. given: a JSON list of [group, due_at, turn, full_at, paused_until, held_by, last_turn, limits].
insert into kinetis_queue_groups (group_name, queue, due_at, turn, full_at, paused_until, held_by, last_turn, limits)
select c0, :queue, c1, c2, c3, c4, c5, c6, c7
from json_table(
  :given, '$[*]' columns (
    c0 varchar(1152) character set ascii path '$[0]',
    c1 bigint path '$[1]',
    c2 bigint path '$[2]',
    c3 double path '$[3]',
    c4 bigint path '$[4]',
    c5 varchar(64) character set ascii path '$[5]',
    c6 bigint path '$[6]',
    c7 varchar(1024) character set ascii path '$[7]'
  )
) as given
on duplicate key update
  due_at = values(due_at), turn = values(turn), full_at = values(full_at), paused_until = values(paused_until),
  held_by = values(held_by), last_turn = values(last_turn), limits = values(limits);
