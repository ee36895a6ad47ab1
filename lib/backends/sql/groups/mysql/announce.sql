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
