-- Returns a slice of a queue without grouped jobs. reach: the offset plus the limit.
-- list: 0 (ready), 1 (delayed), 2 (reserved) or -1 (ready with a negative rank).
select
  id, queue, v, serial, attempts, deferrals, grace_rounds, lease_seconds, priority, rank, unique_key, body,
  due_at, state, kinetis_now() as now
from (
  select seq, 0 as place from (
    select seq from kinetis_queue_jobs where :list = 0 and queue = :queue and state = 0 and rank = 0
    order by seq /*if reversed: desc */ limit :reach
  ) as usual
  union all
  select seq, 0 from kinetis_queue_jobs where :list = 0 and queue = :queue and state = 0 and rank > 0
  union all
  select seq, -rank from kinetis_queue_jobs where :list = -1 and queue = :queue and state = 0 and rank < 0
  union all
  select seq, 0 from kinetis_queue_jobs where :list = 0 and queue = :queue and state > 0 and due_at <= kinetis_now()
  union all
  select seq, case when state = 1 then due_at else 0 end from kinetis_queue_jobs
  where :list > 0 and queue = :queue and state > 0 and state = :list and due_at > kinetis_now()
  order by place /*if reversed: desc */, seq /*if reversed: desc */ limit :limit offset :offset
) as page
join kinetis_queue_jobs jobs on jobs.seq = page.seq
order by place /*if reversed: desc */, page.seq /*if reversed: desc */;
