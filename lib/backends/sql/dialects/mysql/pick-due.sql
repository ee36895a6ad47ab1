-- Locks and returns those of the rows that are still due. Rows that another worker has locked are skipped.
select seq from kinetis_queue_jobs force index (primary)
where seq in (:seqs) and state > 0 and due_at <= kinetis_now()
for update skip locked;
