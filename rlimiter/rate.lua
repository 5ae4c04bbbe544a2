-- rate.lua: set the rate of a limiter.
--
-- KEYS     see window.lua
-- ARGV     how: 'try', only if none is set; 'set', in any case, with an empty window;
--            'update', only if one is set, with the window as it is; 'ensure', in any
--            case, with the window as it is
--          new: permits per interval, > 0
--          per: the interval in ms, > 0
--          kind: '0' over all clients, '1' per client
--          keep: ms that the limiter lives without being used; '0': for ever
--
-- Returns  1  set
--          0  try: a rate is set already; update: none is. Nothing was written
-- Writes   KEYS[1]; of the window of the new type, value and permits
--          Publishes  nothing
-- Repeat   see record.lua
function operations.rate(mode, new, per, kind, keep_alive_ms)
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
    -- Of all that stand in the set; those that have left the window are added back
    -- when they are dropped. Where value says it, a large set isn't counted.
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
