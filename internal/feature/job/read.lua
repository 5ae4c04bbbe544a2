-- read.lua: read the record of a job, and the server's time.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  record   see write.lua; absent = the job was never seen
-- ARGV[1]  holder   the caller's holder ID, or '' if it doesn't hold the lock
--
-- Returns  {now, record}  now is in microseconds; record is '' if there is none
--          {}             the holder doesn't hold the lock. A server that has the holder also has every record that
--                         was written before, even if it is a demoted primary
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local lock, record, holder = KEYS[1], KEYS[2], ARGV[1]

if holder ~= '' and redis.call('HEXISTS', lock, holder) == 0 then
  return {}
end
local clock = redis.call('TIME')
return { clock[1] * 1000000 + clock[2], redis.call('GET', record) or '' }
