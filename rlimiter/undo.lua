-- undo.lua: take back a grant that nobody waits for.
--
-- KEYS     see window.lua
-- ARGV     member: of the grant
--
-- Returns  1  taken back
--          0  it isn't there: not granted, out of the window, or released
-- Writes   value and permits, of all clients or of this one      Publishes  nothing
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
