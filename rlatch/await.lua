-- await.lua: look whether a latch is open, or has been since the first look.
--
-- KEYS[1]  latch    string: the count; absent = 0 = open
-- KEYS[2]  opened   private key, see count.lua
-- ARGV[1]  life     ms: longer than the caller waits until it looks again
-- ARGV[2]  seen     what the first look found in KEYS[2]; nil: this is the first look
--
-- Returns  0  it is open, or was opened after the first look
--          1  the key holds a string that is not a count
--          10 + n  it is closed; n is what stands in KEYS[2]
-- Writes   KEYS[2], for as long as life, if the latch is closed: an opening is only noted
--          there if somebody waits      Publishes  nothing
-- Repeat   safe: it writes what stands there, or that there was no opening
local count, ttl, seen = redis.call('GET', KEYS[1]), ARGV[1], ARGV[2]

if not count then
  return 0
end
if not string.find(count, '^%-?%d+$') then
  return 1
end
if tonumber(count) <= 0 then
  return 0
end
local opened = redis.call('GET', KEYS[2])
-- Its absence says nothing, nor does '0': it has a time to live.
if seen and opened and opened ~= '0' and opened ~= seen then
  return 0
end
if redis.call('PEXPIRE', KEYS[2], ttl) == 0 then
  redis.call('SET', KEYS[2], 0, 'PX', ttl)
end
return 10 + tonumber(opened or 0)
