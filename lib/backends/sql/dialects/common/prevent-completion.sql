-- Keeps the current delivery of a job from marking it. Nothing else reads stored_at, and the next delivery has another serial.
update kinetis_queue_jobs set stored_at = -serial where seq = :seq and token = :token;
