-- Kinetis Queue, schema version 5, MariaDB 10.6 and MySQL 8.0 or later. Only the inbox's column on_duplicate needs it.
-- Without version 4, it changes nothing. The file may be run again: a second run changes nothing. Run its statements on
-- one connection, because MySQL needs a variable to skip `alter table`.

-- The value is null, 'drop' or 'replace'. A worker checks it, so that a wrong one does not abort the producer's statement.
-- The condition holds if the table exists and lacks the column. The table's name may begin with that of its database.
set @kinetis_change = if(
  (
    select count(*) from information_schema.columns
    where column_name in ('id', 'on_duplicate') and table_name = substring_index('kinetis_queue_inbox', '.', -1)
      and table_schema = if(
        instr('kinetis_queue_inbox', '.'), replace(substring_index('kinetis_queue_inbox', '.', 1), '`', ''), database()
      )
  ) <> 1,
  'do 0',
  'alter table kinetis_queue_inbox
    add column /*M! if not exists */ on_duplicate varchar(255)'
);

prepare kinetis_change from @kinetis_change;

execute kinetis_change;

deallocate prepare kinetis_change;

insert into kinetis_queue_schema (version, applied_at)
select 5, timestampdiff(microsecond, '1970-01-01', utc_timestamp(3)) div 1000
from kinetis_queue_schema as applied where applied.version = 4
on duplicate key update version = 5;
