-- Returns the place of the first record that a group must not keep, or no row. It reads at most `keep` + 1 index entries.
select list_position, name from kinetis_queue_state_records
where kind = :kind and list_group = :group
order by list_position, name
limit 1 offset :keep;
