-- proclaim.lua: tell everybody about a term: that it has begun, or a value of its leader.
--
-- KEYS[1]  lock     hash: holder -> 1; who leads, see lib_holder.lua of the exclusive locks
-- KEYS[2]  news     list: for each of the latest changes its holder, token, step and value, the
--                   newest last. It never expires: a leader may have nothing new to say for long
-- ARGV[1]  ends     when this request ends, by the server's clock in ms
-- ARGV[2]  holder   who leads
-- ARGV[3]  token    of the term
-- ARGV[4]  step     integer > 0: larger than those of this term before it
-- ARGV[5]  value
-- ARGV[6]  channel  told of the change
--
-- Returns  {1, now}  said, or a later step had been there
--          {0, now}  the holder doesn't lead; nothing was written
--          {3, now}  the request had ended; nothing was written
-- Writes   KEYS[2]      Publishes  '' on the channel
-- Repeat   safe: a step counts once, and not behind a later one
local lock, news, holder, token, step = KEYS[1], KEYS[2], ARGV[2], ARGV[3], ARGV[4]

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
if tonumber(ARGV[1]) <= now then
  return { 3, now }
end
if redis.call('HEXISTS', lock, holder) == 0 then
  return { 0, now }
end
local last = redis.call('LRANGE', news, -4, -1)
if last[1] == holder and tonumber(last[3]) >= tonumber(step) then
  return { 1, now }
end
redis.call('RPUSH', news, holder, token, step, ARGV[5])
redis.call('LTRIM', news, -4 * 50, -1)
redis.pcall('PUBLISH', ARGV[6], '') -- who may not is polled
return { 1, now }
