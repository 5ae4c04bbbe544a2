-- undo.lua: remove the grants of canceled acquisitions.
--
-- KEYS     see window.lua
-- ARGV     members: of the grants, concatenated; at most 1,000, all for the same number of permits
--
-- Returns  1  removed at least one
--          0  found none: they were never granted, have left the window, or were released
-- Writes   value and permits, of the shared window or this client's      Publishes  see clients.lua
-- Repeat   see record.lua
function operations.undo(_, members)
  if bad_key then
    return bad_key
  end
  local undone, list = 0, {}
  for i = 1, #members / member_size do
    list[i] = member_at(members, i)
  end
  for i = 3, 5, 2 do -- both windows: the type of the rate may have changed since
    local removed = redis.call('ZREM', KEYS[i + 1], unpack(list))
    if removed > 0 then
      undone = 1
      if redis.call('EXISTS', KEYS[i]) == 1 then
        redis.call('INCRBY', KEYS[i], format_int(removed * permits_of(list[1])))
      end
    end
  end
  return undone
end
