-- Locks the queue's own row, and creates it if it is missing. Only the holder of this lock changes the queue's groups.
-- The settings end with the transaction. They bound the wait for the lock, and how long a frozen worker can keep it. They
-- also keep the later statements on their indexes, whatever the statistics say about tables that change this fast. One
-- plan therefore fits all values.
insert into kinetis_queue_groups (group_name, queue, due_at, turn)
select '', :queue, 0, 0
where concat(
  set_config('lock_timeout', '1s', true),
  set_config('idle_in_transaction_session_timeout', :idleMs, true),
  set_config('enable_seqscan', 'off', true),
  set_config('enable_bitmapscan', 'off', true),
  set_config('enable_sort', 'off', true),
  set_config('plan_cache_mode', 'force_generic_plan', true),
  set_config('jit', 'off', true)
) <> ''
on conflict (group_name, queue) do update set turn = 0 where false;
