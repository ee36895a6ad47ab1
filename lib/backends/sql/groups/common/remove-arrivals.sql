-- Deletes the arrivals whose groups were woken.
delete from kinetis_queue_group_arrivals where kinetis_seq_is_given();
