-- take_fenced.lua: take.lua, with a fencing token.
--
-- KEYS[1]  lock    see holder.lua
-- KEYS[2]  token   integer without expiry: the last token that was given; absent: none was
-- ARGV[1]  holder, ARGV[2] ends, ARGV[3] lease, ARGV[4] count: see take.lua
--
-- Returns  {1, now, left, token}  taken; token is larger than every one before
--          {2 to 5, …}            see take.lua
--          {6, now}               KEYS[2] holds no token that could grow; nothing was written
-- Writes   KEYS[1], KEYS[2], which never falls      Publishes  nothing
-- Repeat   safe: see take.lua. A further copy leaves a gap between two tokens
local lock, holder, count = KEYS[1], ARGV[1], ARGV[4]

-- ask looks whether a holder may have the lock from now on: for how many ms, or else, after a
-- nil, what its client is told. What the client had before is taken away. These are the rules of take.lua.
local function ask(lock, holder, ends, lease, now)
  local left = math.min(ends - now, lease)
  if left <= 0 then
    return nil, { 3, now }
  end
  local there = redis.call('HLEN', lock)
  if there > 1 then
    return nil, { 5, now }
  end
  if there == 1 then
    local present = redis.call('HKEYS', lock)[1]
    local ttl = redis.call('PTTL', lock)
    local number = number_of(present, client_of(holder))
    if not number then
      return nil, { 2, now, ttl, present }
    end
    local mine = tonumber(string.match(holder, ':(%d+)$'))
    if number > mine then
      return nil, { 4, now }
    end
    if number == mine then
      left = math.max(left, ttl)
    end
    redis.call('HDEL', lock, present)
  end
  return left
end

local now = clock()
local last = last_token(KEYS[2])
if not last or last >= 4503599627370495 then -- 2^52 - 1: the next one has to be exact, too
  return { 6, now }
end
if tonumber(count) > 1 and redis.call('HLEN', lock) < 2 and redis.call('HEXISTS', lock, holder) == 0 then -- the holds beside it were lost
  return { 0, now }
end
local left, refusal = ask(lock, holder, tonumber(ARGV[2]), tonumber(ARGV[3]), now)
if not left then
  return refusal
end
redis.call('HSET', lock, holder, count)
redis.call('PEXPIRE', lock, left)
return { 1, now, left, redis.call('INCR', KEYS[2]) }
