-- forget.lua: delete the record of a client that has been idle for a while.
--
-- KEYS[1]  record   see record.lua
-- ARGV[1]  seq      sequence number of the client's last command
--
-- Returns  1 deleted; 0 there is no record, or it is that of another command
-- Writes   KEYS[1]      Publishes  nothing
-- Repeat   safe: sequence numbers are never reused
local recorded = redis.call('GET', KEYS[1])
if recorded and string.match(recorded, '^%d+') == ARGV[1] then
  return redis.call('DEL', KEYS[1])
end
return 0
