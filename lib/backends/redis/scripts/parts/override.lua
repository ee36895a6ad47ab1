-- The hash `limits` has the JSON of a queue's limits in `stored`, and that of an operator's override in `override`.
local function stored_limits()
  -- Data of version 0.2.0 has only `applied`.
  return redis.call('HGET', LIMITS, 'stored') or redis.call('HGET', LIMITS, 'applied')
end

local function merge_fields(target, given, is_final)
  for name, value in pairs(given) do
    if name == 'perGroup' then
      target[name] = merge_fields(target[name] or {}, value, is_final)
    elseif is_final and value == cjson.null then
      target[name] = nil
    else
      target[name] = value
    end
  end
  return target
end

-- See withOverride() in lib/contract/limits.ts. Both arguments are JSON, or false for none.
local function with_override(configured, override)
  local result = cjson.decode(configured or '{}')
  if override then merge_fields(result, cjson.decode(override), true) end
  if result.perGroup and result.perGroup.ordered then result.perGroup.concurrency = 1 end
  return result
end
