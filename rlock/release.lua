-- release.lua: give back whatever this client has of a lock.
--
-- KEYS[1]  lock     see acquire.lua
-- ARGV[1]  holder   the latest that may have it: earlier ones of this client are meant, too
-- ARGV[2]  channel  told that the lock is free; '': nobody is
-- ARGV[3]  stays    until then it stays taken, though nobody has it, by the server's clock in
--                   ms; 0: it becomes free. Its holder then is done.<holder>
--
-- Returns  listeners  released; -1: the notification was refused
--          {0, 0}     this client doesn't have it; the lock was left alone
-- Writes   KEYS[1]      Publishes  '0': who waits learns for how long yet
-- Repeat   safe: later holders of this client have a larger number
local lock, holder, channel, stays = KEYS[1], ARGV[1], ARGV[2], ARGV[3]

local left = 0
if stays ~= '0' then
  local time = redis.call('TIME')
  left = stays - (time[1] * 1000 + math.floor(time[2] / 1000))
end
if left > 0 or redis.call('HDEL', lock, holder) == 0 then
  local present = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1] or ''
  local client, mine = string.match(holder, '^([^:]*):.*:(%d+)$')
  local its_client, number = string.match(present, '^([^:]*):.*:(%d+)$')
  if its_client ~= client or tonumber(number) > tonumber(mine) then
    return { 0, 0 }
  end
  if left > 0 then -- in this order: see pass_on in lib_holder.lua
    redis.call('PEXPIRE', lock, left)
    redis.call('HSET', lock, 'done.' .. holder, 1)
  end
  redis.call('HDEL', lock, present)
end
if channel == '' then
  return 0
end
local listeners = redis.pcall('PUBLISH', channel, '0') -- a user without rights to the channel must still be able to unlock
return type(listeners) == 'number' and listeners or -1
