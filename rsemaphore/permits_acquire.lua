-- permits_acquire.lua: take permits that expire, all or none.
--
-- KEYS     see expired.lua
-- ARGV     wanted: an integer > 0, how many have to be free: those that are asked for
--          here, and those that the caller will ask for next; lease: an integer > 0,
--          milliseconds; channel: told that expired ones are free, if some are left; then
--          ids, which nobody else has: one for each permit to be taken, a thousand at most
--
-- Returns  1  granted
--          2  refused: it was never set, so that none are free
--          16 + 16384 * (ms + 1) + m  refused: m < wanted are free; in ms more of them will
--          have expired, so that there are enough; ms = -1: nobody knows when
-- Writes   KEYS[1], KEYS[3]      Publishes  the number of free permits, if some had expired
-- Repeat   see record.lua
function operations.acquire(wanted, lease, channel, ...)
  local free, set, expired = read_state()
  if not free then
    return set
  end
  wanted = tonumber(wanted)
  local reply = 1
  if free >= wanted then
    local ids = { ... }
    local ttl = redis.call('PTTL', KEYS[1])
    redis.call('DECRBY', KEYS[1], #ids)
    free = free - #ids
    local expires_at, members = format_int(now + lease), {}
    for i, id in ipairs(ids) do
      members[2 * i - 1], members[2 * i] = expires_at, id
    end
    redis.call('ZADD', permits, unpack(members))
    collect_expired(expired, set)
    if ttl >= 0 then
      redis.call('PEXPIRE', permits, ttl)
    end
  else
    -- The last of those that have to expire. Some may have already, in front of it.
    local wait, rank = -1, format_int(expired + wanted - free - 1)
    local last = set and redis.call('ZRANGE', permits, rank, rank, 'WITHSCORES') or {}
    if last[2] and tonumber(last[2]) < never then
      wait = math.min(tonumber(last[2]) - now, 137438953472) -- so that the answer is exact
    end
    collect_expired(expired, set)
    reply = set and 16 + 16384 * (wait + 1) + math.max(free, 0) or 2
  end
  if expired > 0 and free > 0 then
    publish(channel, free)
  end
  return reply
end
