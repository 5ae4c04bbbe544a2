-- acquire_fenced.lua: acquire.lua, with a fencing token.
--
-- KEYS[1]  lock    see lib_holder.lua
-- KEYS[2]  token   integer without expiry: the last token that was given; absent: none was
-- ARGV[1]  holder, ARGV[2] ends, ARGV[3] lease, ARGV[4] count: see acquire.lua
-- ARGV[5]  source  'clock': the token is at least the server's time in microseconds; nil: it only counts
--
-- Returns  {1, now, left, token}  taken; token is larger than every one before
--          {2 to 5, …}            see acquire.lua
--          {6, now}               KEYS[2] holds no token that could grow, or the clock is past the
--                                 largest token; nothing was written
-- Writes   KEYS[1], KEYS[2], which never falls      Publishes  nothing
-- Repeat   safe: see acquire.lua. A further copy leaves a gap between two tokens
local lock, holder, count = KEYS[1], ARGV[1], ARGV[4]

local now = clock()
local last = last_token(KEYS[2])
local by_clock = ARGV[5] == 'clock'
if last and by_clock then
  local time = redis.call('TIME')
  last = math.max(last, time[1] * 1000000 + time[2] - 1)
end
if not last or last >= 4503599627370495 then -- 2^52 - 1: the next one has to be exact, too
  return { 6, now }
end
if tonumber(count) > 1 and redis.call('HLEN', lock) < 2 and redis.call('HEXISTS', lock, holder) == 0 then -- the holds beside it were lost
  return { 0, now }
end
local left = math.min(tonumber(ARGV[2]) - now, tonumber(ARGV[3]))
if left <= 0 then
  return { 3, now }
end
local there = redis.call('HLEN', lock)
if there > 1 then
  return { 5, now }
elseif there == 1 then
  local present, ttl = redis.call('HKEYS', lock)[1], redis.call('PTTL', lock)
  local number, mine = number_of(present, client_of(holder)), number_of(holder, client_of(holder))
  if not number then
    return { 2, now, ttl, present }
  elseif number > mine then
    return { 4, now }
  elseif number == mine then
    left = math.max(left, ttl)
  end
  pass_on(lock, present, holder, count, left)
else
  redis.call('HSET', lock, holder, count)
  redis.call('PEXPIRE', lock, left)
end
if by_clock then
  redis.call('SET', KEYS[2], string.format('%.0f', last + 1)) -- Lua's own conversion keeps only 14 digits
  return { 1, now, left, last + 1 }
end
return { 1, now, left, redis.call('INCR', KEYS[2]) }
