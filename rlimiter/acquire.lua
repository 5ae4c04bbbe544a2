-- acquire.lua: acquire permits, or learn when there will be enough.
--
-- KEYS     see window.lua
-- ARGV     wanted: number of permits, 1 to 2^32 - 1
--          member: the grant's member in the sorted set
--          optionally new, per, kind, keep_alive_ms: the rate to set if there is none; see rate.lua
--
-- Returns  1  granted
--          2  no rate is set
--          3  wanted exceeds the rate
--          4  retry: more grants have left the window than one command can count. Each
--             attempt removes some of them
--          10 + n  busy: there are enough permits in n ms, unless others acquire them first.
--             If too many grants must leave to count them all, n is a lower bound
-- Writes   value, permits; with keepAliveTime also their expiry and the limiter's, even
--          if busy      Publishes  nothing
-- Repeat   see record.lua
function operations.acquire(wanted, member, ...)
  wanted = tonumber(wanted)
  if not bad_key and not rate and ... then
    operations.rate('try', ...)
  end
  if bad_key or not rate then
    return bad_key or 2
  end
  if wanted > rate then
    return 3
  end
  local w = read_window()

  -- busy returns the reply for a caller that must wait until the grant made at this time has left.
  local function busy(at)
    if w.drop > 0 then
      prune(w, 0)
    end
    keep_alive()
    return 10 + math.min(tonumber(at), w.now) - w.edge + 1
  end

  while w.free < wanted do
    if w.atLeast then
      prune(w, 0)
      keep_alive()
      return 4
    end
    local missing, freed = wanted - w.free, 0
    if w.single then
      local last = w.expired + missing - 1
      return busy(redis.call('ZRANGE', permits, last, last, 'WITHSCORES')[2])
    end
    local n = math.max(math.min(missing, readable), 1)
    readable = readable - n
    local grants = redis.call('ZRANGE', permits, w.expired, w.expired + n - 1, 'WITHSCORES')
    for i = 1, #grants, 2 do
      freed = freed + permits_of(grants[i])
      if freed >= missing then
        return busy(grants[i + 1])
      end
    end
    if n < w.live then
      return busy(grants[#grants])
    end
    -- The grants do not add up to the missing permits: another client raised the rate without
    -- updating value.
    w.total, w.free = w.old + freed, rate - freed
  end

  prune(w, wanted)
  redis.call('ZADD', permits, format_int(w.now), member)
  keep_alive()
  return 1
end
