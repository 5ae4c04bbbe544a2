-- countdown.lua: decrement a latch's count.
--
-- KEYS     see count.lua
-- ARGV     channel: receives '0' when the count reaches zero
--
-- Returns  1  counted down; the count is still positive
--          2  counted down to zero
--          3  counted down to zero, but Redis rejected PUBLISH, so waiters must poll
--          0  it was open; nothing was written
-- Writes   KEYS[1]; at zero also KEYS[3]      Publishes  '0' at zero
-- Repeat   see record.lua
function operations.countdown(_, channel)
  local n = count()
  if type(n) ~= 'number' then
    return n or 0 -- an error, or no latch
  end
  if n > 1 then
    redis.call('DECR', latch)
    return 1
  end
  return open(channel, '0') and 2 or 3
end
