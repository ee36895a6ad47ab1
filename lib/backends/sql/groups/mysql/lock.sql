-- Locks the queue's own row, and creates it if it is missing. Only the holder of this lock changes the queue's groups.
insert into kinetis_queue_groups (group_name, queue, due_at, turn) values ('', :queue, 0, 0)
on duplicate key update turn = turn;
