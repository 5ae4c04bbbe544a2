-- delete.lua: remove a limiter, its shared window and this client's window.
--
-- KEYS     see window.lua
-- ARGV     none
--
-- Returns  1  removed
--          0  no rate was set
-- Writes   KEYS[1], and KEYS[3] to KEYS[7]      Publishes  nothing
-- Repeat   see record.lua
function operations.delete(_)
  if bad_key then
    return bad_key
  end
  local removed = redis.call('DEL', limiter)
  redis.call('UNLINK', KEYS[3], KEYS[4], KEYS[5], KEYS[6], KEYS[7])
  read_config()
  return removed
end
