-- Returns the queues that have a row of their own. Every queue with groups has one.
select queue from kinetis_queue_groups where group_name = '';
