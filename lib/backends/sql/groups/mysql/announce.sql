-- Records that groups have new ready jobs. given: a JSON list of [queue, group].
insert into kinetis_queue_group_arrivals (queue, group_name)
select queue, group_name
from json_table(
  :given, '$[*]' columns (
    queue varchar(80) character set ascii path '$[0]',
    group_name varchar(1152) character set ascii path '$[1]'
  )
) as given;
