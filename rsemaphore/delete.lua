-- delete.lua: remove a semaphore.
--
-- KEYS     see number.lua
-- KEYS[3]  permits  sorted set of an expirable semaphore; a plain one has one key fewer
-- ARGV     none
--
-- Returns  1  removed
--          0  it did not exist
-- Writes   KEYS[1], KEYS[3]      Publishes  nothing
-- Repeat   see record.lua
function operations.delete(_)
  local free, set = read_free()
  if not free then
    return set
  end
  if #KEYS > 3 then
    set = redis.call('DEL', KEYS[3]) == 1 or set
  end
  redis.call('DEL', KEYS[1])
  return set and 1 or 0
end
