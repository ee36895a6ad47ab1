-- Returns the grouped jobs whose delay or lease has expired, oldest first. It takes no lock, because InnoDB would also lock
-- the row after the range.
select seq from kinetis_queue_jobs /*if mysql: force index (kinetis_queue_jobs_due) */
where
  queue = :queue and state > 0 and state = 2
  and due_at between kinetis_group_timed() and kinetis_group_timed() + kinetis_now()
order by due_at /*if mysql sqlite: , seq */
limit /*if sqlite: + */ :limit;
