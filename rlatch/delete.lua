-- delete.lua: open a latch regardless of its count.
--
-- KEYS     see count.lua
-- ARGV     channel: receives '1', as in Redisson
--
-- Returns  1  deleted
--          2  deleted, but Redis rejected PUBLISH, so waiters must poll
--          0  it did not exist
-- Writes   KEYS[1] and KEYS[3]      Publishes  '1' if it existed
-- Repeat   see record.lua
function operations.delete(_, channel)
  local n = count()
  if type(n) ~= 'number' then
    return n or 0 -- an error, or no latch
  end
  return open(channel, '1') and 1 or 2
end
