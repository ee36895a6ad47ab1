-- Returns the place of the first record that a group must not keep, or no row. It reads at most `keep` + 1 index entries.
-- The redundant ranges are explained in next-due.sql.
select list_position, name from kinetis_queue_state_records
where
  kind = :kind and list_group = :group /*if postgresql: and list_group between :group and :group
  and list_position between (select -9007199254740991) and (select 9007199254740991) */
order by list_position, name
limit 1 offset :keep;
