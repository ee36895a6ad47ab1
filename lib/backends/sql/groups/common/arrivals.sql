-- Returns the oldest arrivals of a queue. Those of a transaction that is still open are not visible yet.
select seq, group_name from kinetis_queue_group_arrivals where queue = :queue order by seq limit /*if sqlite: + */ :limit;
