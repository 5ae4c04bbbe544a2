-- free.lua: give back whatever this client has of a lock.
--
-- KEYS[1]  lock     see holder.lua
-- ARGV[1]  holder   the latest that may have it: earlier ones of this client are meant, too
-- ARGV[2]  channel  told that the lock is free; '': nobody is
-- ARGV[3]  stays    until then it stays taken, though nobody has it, by the server's clock in
--                   ms; 0: it becomes free
--
-- Returns  listeners  released; -1: the notification was refused
--          {0, 0}     this client doesn't have it; the lock was left alone
-- Writes   KEYS[1]      Publishes  '0': who waits learns for how long yet
-- Repeat   safe: later holders of this client have a larger number
local lock, holder, channel, stays = KEYS[1], ARGV[1], ARGV[2], tonumber(ARGV[3])

if redis.call('HDEL', lock, holder) == 0 then
  local present = redis.call('HLEN', lock) == 1 and redis.call('HKEYS', lock)[1]
  local number = present and number_of(present, client_of(holder))
  if not number or number > tonumber(string.match(holder, ':(%d+)$')) then
    return { 0, 0 }
  end
  redis.call('HDEL', lock, present)
end
if stays > 0 then
  stay(lock, holder, stays - clock())
end
return tell(channel)
