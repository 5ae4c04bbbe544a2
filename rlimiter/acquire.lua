-- acquire.lua: take permits out of the window, or learn when there will be enough.
--
-- KEYS     see window.lua
-- ARGV     wanted: number of permits, 1 to 2^32 - 1; member: what the grant is to be
--          called in the sorted set; new, per, kind, keep: the rate to set first if there is
--          none, as operations.rate has them. Absent: none is set
--
-- Returns  1  granted
--          2  no rate is set
--          3  more wanted than the rate
--          4  not known yet: more grants have left the window than one command can
--             count. Each drops some of them: ask again
--          10 + n  refused: in n ms there are enough, unless others are granted before.
--             Where too many grants have to leave to count them all: not before that
-- Writes   value, permits; with keepAliveTime their expiry and the limiter's, after a
--          refusal, too      Publishes  nothing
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

  -- refuse returns when the grant that was made at this time leaves the window.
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
    -- The grants don't add up to what is missing: the rate was raised by somebody who
    -- left value as it was.
    w.total, w.free = w.old + freed, rate - freed
  end

  prune(w, wanted)
  redis.call('ZADD', permits, format_int(w.now), member)
  keep_alive()
  return 1
end
