-- settle.lua: the operation that corrects the costs of a grant. It follows record.lua and state.lua.
--
-- KEYS[1]  quota    see state.lua
-- ARGV     charged_at: the time of the grant; then the limits, whose costs are the differences; see read_limits
--
-- Returns  1
-- Writes   KEYS[1]      Publishes  nothing
-- Repeat   see record.lua
function operations.settle(_, charged_at, ...)
  local now_us, value = clock[1] * 1000000 + clock[2], text(KEYS[1])
  if value == other_type then
    return other_type
  end
  local paused_until, usages = parse(value, now_us)
  if not paused_until then
    return other_value
  end
  for _, limit in ipairs(read_limits({ ... }, 1, usages, now_us)) do
    local time = math.max(now_us, limit.at)
    if limit.cost > 0 or not limit.is_window or time < window_end(limit, tonumber(charged_at)) then
      charge(limit, time, usages, now_us)
    end
  end
  store(paused_until, usages, now_us)
  return 1
end
