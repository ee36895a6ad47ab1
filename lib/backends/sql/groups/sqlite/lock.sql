-- Creates the queue's own row if it is missing. The transaction already has the only write lock.
insert into kinetis_queue_groups (group_name, queue, due_at, turn) values ('', :queue, 0, 0)
on conflict do nothing;
