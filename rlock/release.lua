-- release.lua: release a lock if this client holds it.
--
-- KEYS[1]  lock            see acquire.lua
-- ARGV[1]  holder          the latest holder ID that may hold the lock; earlier IDs of this client match too
-- ARGV[2]  channel         where to publish the release; '': don't publish
-- ARGV[3]  reserved_until  server time in ms until which the lock stays reserved, under the holder ID
--                          done.<holder>; 0: free it now
-- ARGV[4]  lease           the longest that this client has asked for, in ms; see lib_data.lua
-- ARGV[5 and 6]            for the queue of clients; see queue.lua
--
-- Returns  subscribers  released; -1: PUBLISH was rejected
--          {1, 0, subscribers, '', status}  the same, if the queue was used
--          {0, 0}       this client doesn't hold the lock; nothing was written
-- Writes   KEYS[1], the queue
-- Publishes  '0', even if the lock stays reserved, so that waiters learn the new TTL; see also queue.lua
-- Repeat   safe: later holder IDs of this client have larger sequence numbers
local lock, holder, channel, reserved_until = KEYS[1], ARGV[1], ARGV[2], ARGV[3]

local ttl = 0
if reserved_until ~= '0' then
  local time = redis.call('TIME')
  ttl = reserved_until - (time[1] * 1000 + math.floor(time[2] / 1000))
end
local fields = redis.call('HLEN', lock)
if fields > 1 and redis.call('HDEL', lock, holder) == 1 then -- no mark: the other fields keep the name from being acquired
  spare_data(lock, redis.call('HKEYS', lock), ARGV[4], ttl)
elseif ttl > 0 or redis.call('HDEL', lock, holder) == 0 then
  local current = fields == 1 and redis.call('HKEYS', lock)[1] or ''
  local client, own_seq = string.match(holder, '^([^:]*):.*:(%d+)$')
  local current_client, seq = string.match(current, '^([^:]*):.*:(%d+)$')
  if current_client ~= client or tonumber(seq) > tonumber(own_seq) then
    local probe = redis.pcall('HDEL', lock, 'holdfast:none') -- see require_primary in lib_holder.lua
    if type(probe) == 'table' and (string.find(probe.err, 'READONLY') or string.find(probe.err, 'cluster is down')) then
      redis.call('HDEL', lock, 'holdfast:none')
    end
    return { 0, 0 } -- not held
  end
  if ttl > 0 then -- the order matters; see replace_holder in lib_holder.lua
    redis.call('PEXPIRE', lock, string.format('%.0f', ttl))
    redis.call('HSET', lock, 'done.' .. holder, 1)
  end
  redis.call('HDEL', lock, current)
end
if channel == '' then
  return 0 -- released
end
-- pcall: a user without ACL permissions for the channel must still be able to unlock.
local subscribers = redis.pcall('PUBLISH', channel, '0')
subscribers = type(subscribers) == 'number' and subscribers or -1
local queue = open_queue(5, subscribers > 0)
if not queue then
  return subscribers -- released
end
queue:released(subscribers)
return { 1, 0, subscribers, '', (queue:settle(ttl > 0 and 0 or 1)) } -- released; offered unless it stays reserved
