-- Applies each conditional write on its own. It locks all existing rows, and only then inserts the new ones.
-- Result: now, and the owners of the writes that were not applied, separated by commas.
with
  @include lock-records,
  accepted as (select * from found where matches and (select count(*) from found) > 0),
  created as (@include create-records on conflict (kind, name) do nothing returning kind, name),
  @include replace-records,
  @include remove-records
select kinetis_now() as now, string_agg(owner::text, ',') as conflicts
from found
where not matches or (not has_row and is_check is null and (kind, name) not in (select * from created));
