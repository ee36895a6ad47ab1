-- It does not affect any row, but fails without the permission to reserve and settle jobs.
update kinetis_queue_jobs set state = state where 1 = 0;
