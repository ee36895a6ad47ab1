-- Returns the groups whose pause ends after a time. Their due_at does not tell, because a push moves it up.
select group_name from kinetis_queue_groups
where queue = :queue and group_name <> '' and paused_until >= :time
order by group_name
limit kinetis_limit();
