-- permits_renew.lua: give permits a fresh lease.
--
-- KEYS[i]    permits  sorted set: permit id -> epoch ms at which it expires
-- ARGV[1]    lease    integer > 0, milliseconds
-- ARGV[i+1]  id       a permit of KEYS[i]
-- ARGV[#KEYS+i+1]     the key of the counter of KEYS[i]; see permits_expiry.lua
--
-- Returns  for each id  1  the permit is held for at least lease more
--                       0  it is unknown or has expired; nothing was written
-- Writes   KEYS[i] and its expiry; a lease is never shortened      Publishes  nothing
-- Repeat   safe: a duplicate can only give a permit that is still held one more lease
local clock = redis.call('TIME')
local now = tonumber(clock[1]) * 1000 + math.floor(tonumber(clock[2]) / 1000)
local lease = tonumber(ARGV[1])

-- This removes nothing. Once a script has run a write that needs no memory, Redis accepts its other
-- writes even at maxmemory. Otherwise it would reject ZADD, and the permits would expire.
local probe = redis.pcall('ZREM', KEYS[1], '')
if type(probe) == 'table' and (string.find(probe.err, 'READONLY') or string.find(probe.err, 'cluster is down')) then
  redis.call('ZREM', KEYS[1], '') -- raises the error: a demoted primary would answer from stale data
end

local results = {} -- first each permit's expiry, or false; then the reply
for i, permits in ipairs(KEYS) do
  -- pcall: a key of another type is a lost permit, not a failure of the others.
  local score = redis.pcall('ZSCORE', permits, ARGV[i + 1])
  if type(score) == 'table' and not string.find(score.err, 'WRONGTYPE') then
    redis.call('ZSCORE', permits, ARGV[i + 1]) -- raises any other error, such as a missing ACL permission
  end
  score = type(score) ~= 'table' and score and tonumber(score)
  results[i] = score and score > now and score
end
local renewed = {} -- set -> its counter
for i, permits in ipairs(KEYS) do
  if results[i] then
    if results[i] >= now + lease then
      -- Replicas may lack that expiry, and WAIT covers only its connection's writes. Storing the same score is no write.
      redis.call('ZADD', permits, 0, ARGV[i + 1])
    end
    redis.call('ZADD', permits, string.format('%.0f', math.max(results[i], now + lease)), ARGV[i + 1])
    renewed[permits] = ARGV[#KEYS + i + 1]
  end
  results[i] = results[i] and 1 or 0
end
for permits, counter in pairs(renewed) do
  sync_expiry(counter, permits, now)
end
return results
