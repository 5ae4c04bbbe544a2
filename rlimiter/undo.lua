-- undo.lua: remove the grant of a canceled acquisition.
--
-- KEYS     see window.lua
-- ARGV     member: of the grant
--
-- Returns  1  removed
--          0  not found: it was never granted, has left the window, or was released
-- Writes   value and permits, of the shared window or this client's      Publishes  nothing
-- Repeat   see record.lua
function operations.undo(member)
  if bad_key then
    return bad_key
  end
  local undone = 0
  for i = 3, 5, 2 do -- both windows: the type of the rate may have changed since
    if redis.call('ZREM', KEYS[i + 1], member) == 1 then
      undone = 1
      if redis.call('EXISTS', KEYS[i]) == 1 then
        redis.call('INCRBY', KEYS[i], permits_of(member))
      end
    end
  end
  return undone
end
