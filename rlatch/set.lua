-- set.lua: give an open latch a count.
--
-- KEYS     see count.lua
-- ARGV     count: an integer >= 0; channel: notified of the new count
--
-- Returns  1  set; a count of zero leaves the latch open
--          2  set, but Redis rejected PUBLISH
--          0  the latch already has a count; nothing was written
-- Writes   KEYS[1]      Publishes  '1' if there is a count now
-- Repeat   see record.lua
function operations.set(_, new, channel)
  local n = count()
  if n and type(n) ~= 'number' then
    return n
  end
  if n and n > 0 then
    return 0
  end
  if new == '0' then
    return 1
  end
  redis.call('SET', latch, new)
  return publish(channel, '1') and 1 or 2
end
