-- Those of the rows that are still due; what another has in hand is left to it.
select seq from kinetis_queue_jobs force index (primary)
where seq in (:seqs) and state > 0 and due_at <= kinetis_now()
for update skip locked;
