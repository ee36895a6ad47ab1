-- name: announce
-- Records that groups have new ready jobs. given: a JSON list of [queue, group].
-- The application's session may have the character set binary, which MySQL does not accept for JSON.
insert into kinetis_queue_group_arrivals (queue, group_name)
select queue, group_name
from json_table(
  convert(:given using utf8mb4), _utf8mb4'$[*]' columns (
    queue varchar(80) character set ascii path _utf8mb4'$[0]',
    group_name varchar(1152) character set ascii path _utf8mb4'$[1]'
  )
) as given;

-- name: removeArrivals
-- Deletes the arrivals whose groups were woken. given: a JSON list of seq.
-- The list leads the join, because a scan would wait at the rows of open transactions.
delete kinetis_queue_group_arrivals
from json_table(:given, '$[*]' columns (wanted bigint path '$')) as given
straight_join kinetis_queue_group_arrivals force index (primary) on seq = given.wanted;

-- name: wake
-- Puts groups at the end of the line, unless they are in it already. given: a JSON list of [group, turn].
-- The order of the assignments matters, because each sees those before it.
insert into kinetis_queue_groups (group_name, queue, due_at, turn)
select given.name, :queue, :now, given.place
from json_table(
  :given, '$[*]' columns (name varchar(1152) character set ascii path '$[0]', place bigint path '$[1]')
) as given
on duplicate key update turn = if(due_at > :now, values(turn), turn), due_at = least(due_at, :now);

-- name: save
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

-- name: hold
-- Holds ordered groups after failures, in place of holds that have expired. given: a JSON list of [holds, group, ms, token].
insert into kinetis_queue_groups (queue, group_name, due_at, turn, held_by)
select c0, c1, kinetis_now() + c2, 0, c3
from json_table(
  :given, '$[*]' columns (
    c0 varchar(80) character set ascii path '$[0]',
    c1 varchar(1152) character set ascii path '$[1]',
    c2 bigint path '$[2]',
    c3 varchar(64) character set ascii path '$[3]'
  )
) as given
on duplicate key update due_at = values(due_at), held_by = values(held_by);

-- name: drop
-- Deletes the rows of groups that have nothing left to remember. given: a JSON list of their names.
-- The list leads the join, because a scan would wait at the rows of other queues.
delete kinetis_queue_groups
from json_table(
  :given, '$[*]' columns (wanted varchar(1152) character set ascii collate ascii_bin path '$')
) as given
straight_join kinetis_queue_groups force index (primary) on group_name = given.wanted and queue = :queue;
