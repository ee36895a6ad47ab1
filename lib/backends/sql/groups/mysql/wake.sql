-- Puts groups at the end of the line, unless they are in it already. given: a JSON list of [group, turn].
-- The order of the assignments matters, because each sees those before it.
insert into kinetis_queue_groups (group_name, queue, due_at, turn)
select given.name, :queue, :now, given.place
from json_table(
  :given, '$[*]' columns (name varchar(1152) character set ascii path '$[0]', place bigint path '$[1]')
) as given
on duplicate key update turn = if(due_at > :now, values(turn), turn), due_at = least(due_at, :now);
