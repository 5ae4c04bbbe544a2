-- permits_look.lua: read the permit counts, and optionally the TTL of one permit.
--
-- KEYS[1]  free     string: number of free permits
-- KEYS[2]  permits  sorted set: permit id -> epoch ms at which it expires
-- ARGV[1]  id       a permit; optional
--
-- Returns  {value, expired, used, ttl, expiry}: the value of KEYS[1], '' if it is absent; the numbers of
--          expired and unexpired permits in KEYS[2]; and the permit's TTL in ms, which is 0 if
--          it is unknown or has expired and -1 if it never expires; expiry is its score, or 0
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local clock = redis.call('TIME')
local now = tonumber(clock[1]) * 1000 + math.floor(tonumber(clock[2]) / 1000)

local value = redis.call('GET', KEYS[1]) or ''
local expired = redis.call('ZCOUNT', KEYS[2], '-inf', string.format('%.0f', now))
local used = redis.call('ZCARD', KEYS[2]) - expired
local ttl, score = 0, nil
if ARGV[1] then
  score = tonumber(redis.call('ZSCORE', KEYS[2], ARGV[1]) or '')
  if score and score >= 922337203685477 then
    ttl = -1
  elseif score and score > now then
    ttl = score - now
  end
end
return { value, expired, used, ttl, score or 0 }
