-- release.lua: release permits by removing the oldest grants from the window. The caller's own
-- grant is among those or newer, so no permit returns before the grant that it was used under leaves.
--
-- KEYS     see window.lua
-- ARGV     n: number of permits
--
-- Returns  1  released n permits, or all if the window held fewer
--          2  no rate is set
--          10 + m  m permits remain to be released, because one command can remove only a
--             limited number of grants
-- Writes   value, permits      Publishes  see clients.lua
-- Repeat   see record.lua
function operations.release(_, n)
  n = tonumber(n)
  if bad_key or not rate then
    return bad_key or 2
  end
  local w = read_window()
  if w.live == 0 then
    return 1
  end
  local most = math.min(w.live, n, readable)
  if most == 0 then
    prune(w, 0) -- so that the next command makes progress
    sync_expiry()
    return 10 + n
  end
  readable = readable - most

  local grants = redis.call('ZRANGE', permits, w.expired, w.expired + most - 1, 'WITHSCORES')
  local removed, released, part = 0, 0, nil
  for i = 2, #grants, 2 do
    if released == n then
      break
    end
    local member, score = grants[i - 1], grants[i]
    local size = permits_of(member)
    if size > n - released then -- part of this grant remains, under the same ID
      part = { score = score, member = make_member(string.sub(member, 1, -5), size - (n - released)) }
      size = n - released
    end
    removed, released = removed + 1, released + size
  end

  prune(w, -released)
  local first = w.expired - w.drop
  redis.call('ZREMRANGEBYRANK', permits, first, first + removed - 1)
  if part then
    redis.call('ZADD', permits, part.score, part.member)
  end
  sync_expiry()
  return released < n and removed < w.live and 10 + n - released or 1
end
