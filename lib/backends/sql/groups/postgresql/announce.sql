-- Records that groups have new ready jobs. given: a JSON list of [queue, group].
insert into kinetis_queue_group_arrivals (queue, group_name)
select value ->> 0, value ->> 1 from json_array_elements(:given::text::json);
