-- rate.lua: set the rate of a limiter.
--
-- KEYS     see window.lua
-- ARGV     mode: 'try'     only if no rate is set
--                'set'     always, and clear the window
--                'update'  only if a rate is set; keep the window
--                'ensure'  always; keep the window
--          new: permits per interval, > 0
--          per: the interval in ms, > 0
--          kind: '0' for all clients, '1' per client
--          keep_alive_ms: how long an idle limiter exists; '0' for forever
--
-- Returns  1  set
--          0  try: a rate is set already; update: none is. Nothing was written
-- Writes   KEYS[1]; value and permits of the new kind's window
--          Publishes  see clients.lua
-- Repeat   see record.lua
function operations.rate(_, mode, new, per, kind, keep_alive_ms)
  if bad_key then
    return bad_key
  end
  if mode == 'try' and rate or mode == 'update' and not rate then
    return 0
  end
  local had_keep_alive, known = keep_alive_time > 0, rate and mode ~= 'set' and { [value] = read_free() } or {}
  select_window(kind)
  local grants, total = mode ~= 'set' and redis.call('ZCARD', permits) or 0, 0
  if grants > 0 then
    -- The total includes grants that have left the window, whose permits are added back when they
    -- are pruned. For a large set, derive it from value if possible instead of counting.
    total = grants > readable and known[value] and rate - known[value] or sum(0, -1)
  end

  redis.call('HSET', limiter, 'rate', new, 'interval', per, 'keepAliveTime', keep_alive_ms, 'type', kind)
  read_config()
  if had_keep_alive and keep_alive_ms == '0' then
    redis.call('PERSIST', limiter)
    redis.call('PERSIST', permits)
  end
  if grants > 0 then
    write_free(rate - total)
  else
    redis.call('UNLINK', value, permits)
  end
  keep_alive()
  return 1
end
