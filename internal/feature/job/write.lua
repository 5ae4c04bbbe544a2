-- write.lua: replace the record of a job, if the caller still holds its lock.
--
-- KEYS[1]  lock     hash: holder ID -> 1; see lib_holder.lua in rlock
-- KEYS[2]  record   string: the stamp, the version and the fields, separated by spaces
-- ARGV[1]  holder   the caller's holder ID
-- ARGV[2]  version  integer: larger than that of every record that the caller has read or written
-- ARGV[3]  fields   see record.go
-- ARGV[4]  keep     integer > 0: the record's time to live in ms
-- ARGV[5]  stamp    a time of the server in microseconds; 0 means now
--
-- Returns  1  the record has this version, or a later one
--          0  the caller doesn't hold the lock; nothing was written
-- Writes   KEYS[2]      Publishes  nothing
-- Repeat   safe: a version is written once, and never after a later one
local lock, record, holder, version, fields, keep, stamp = KEYS[1], KEYS[2], ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5]

if redis.call('HEXISTS', lock, holder) == 0 then
  redis.call('HDEL', lock, holder) -- changes nothing, but raises READONLY on a demoted primary, whose data is stale
  return 0
end
local value = redis.call('GET', record)
if not value or (tonumber(string.match(value, '^%d+ (%d+)')) or 0) < tonumber(version) then
  local clock = redis.call('TIME')
  if stamp == '0' then
    stamp = string.format('%s%06d', clock[1], tonumber(clock[2]))
  end
  value = stamp .. ' ' .. version .. ' ' .. fields
end
redis.call('SET', record, value, 'PX', keep) -- also in a repeat, so that WAIT covers the first write
return 1
