-- Tells the plain probe that a queue has an override. No queue has the name of this row, so it pauses nothing.
insert into kinetis_queue_paused_queues (queue, paused_at)
values (kinetis_override_mark(:queue), kinetis_now())
/*if sqlite postgresql: on conflict (queue) do nothing */
/*if mysql: on duplicate key update paused_at = paused_at */;
