-- fields.lua: create a hash with one field for each connection that will look for it.
--
-- KEYS[1]  probe   a key that doesn't exist
-- ARGV[1]  count   integer > 0: the fields are 0 to count - 1
-- ARGV[2]  keep    integer > 0: the key's time to live in ms, in case the caller can't delete it
--
-- Returns  1
-- Writes   KEYS[1]      Publishes  nothing
-- Repeat   safe: it writes the same fields, and the key expires
local probe, count, keep = KEYS[1], tonumber(ARGV[1]), ARGV[2]

for field = 0, count - 1 do
  redis.call('HSET', probe, tostring(field), 1)
end
redis.call('PEXPIRE', probe, keep)
return 1
