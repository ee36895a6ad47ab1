-- Lets the next reserves look at every group of a queue again, because the reason for its wait may be gone.
update kinetis_queue_groups /*if mysql: force index (kinetis_queue_groups_turn) */
set due_at = :now
where queue = :queue and due_at > :now;
