-- Locks and returns the first ready jobs of a queue that is not paused. Rows that another worker has locked are skipped.
-- earlier: queues that come first. It returns nothing if one of them has a ready job. That subquery locks no row.
-- fromRank, fromSeq: where the scan starts. The index keeps the entries of reserved jobs until they are purged, and a scan
-- that locks passes them many times slower than a subquery does. It returns nothing if a ready job comes before that place.
select
  seq, queue, id, `rank`, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, unique_key, body
from kinetis_queue_jobs force index (kinetis_queue_jobs_ready)
where
  queue = :queue and state = 0
  and (`rank` < :fromRank or `rank` = :fromRank and seq >= :fromSeq)
  and (
    select head.rank < :fromRank or head.rank = :fromRank and head.seq >= :fromSeq
    from kinetis_queue_jobs head force index (kinetis_queue_jobs_ready)
    where head.queue = :queue and head.state = 0
    order by head.rank desc, head.seq
    limit 1
  )
  and not exists (select 1 from kinetis_queue_paused_queues paused where paused.queue = :queue)
  and (
    select 1 from kinetis_queue_jobs earlier force index (kinetis_queue_jobs_ready)
    where earlier.queue in (:earlier) and earlier.state = 0
    limit 1
  ) is null
order by `rank` desc, seq
limit :limit
for update skip locked;
