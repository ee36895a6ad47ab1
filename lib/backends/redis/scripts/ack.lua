-- Acknowledges deliveries of one queue whose jobs have no locator, large body or follow-ups.
-- KEYS: leased, running
-- ARGV: their tokens.
-- Result: 1 for each, or 0 if it is stale.
-- @types-first
-- @include acknowledge
return acknowledge(1, {})
