-- release.lua: give permits back: take the newest grants out of the window.
--
-- KEYS     see window.lua
-- ARGV     n: number of permits
--
-- Returns  1  released, as many of them as were in the window
--          2  no rate is set
--          10 + n  n of them are still to be released: more grants have to leave
--             for them than one command can take out
-- Writes   value, permits      Publishes  nothing
-- Repeat   see record.lua
function operations.release(n)
  n = tonumber(n)
  if wrong or not rate then
    return wrong or 2
  end
  local w = look()
  if w.live == 0 then
    return 1
  end
  local most = math.min(w.live, n, readable)
  if most == 0 then
    tidy(w, 0) -- so that the next command can
    outlive()
    return 10 + n
  end
  readable = readable - most

  local grants = redis.call('ZRANGE', permits, -most, -1, 'WITHSCORES')
  local gone, back, part = 0, 0, nil
  for i = #grants, 1, -2 do
    if back == n then
      break
    end
    local member, score = grants[i - 1], grants[i]
    local has = count(member)
    if has > n - back then -- a part of it stays, under the same id
      part = { score = score, member = grant(string.sub(member, 1, -5), has - (n - back)) }
      has = n - back
    end
    gone, back = gone + 1, back + has
  end

  tidy(w, -back)
  redis.call('ZREMRANGEBYRANK', permits, -gone, -1)
  if part then
    redis.call('ZADD', permits, part.score, part.member)
  end
  outlive()
  return back < n and gone < w.live and 10 + n - back or 1
end
