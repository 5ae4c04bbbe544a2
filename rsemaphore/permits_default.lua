-- permits_default.lua: run an operation of an expirable semaphore that has a default number
-- of permits. While free and acquired permits add up to more than the default, a permit that
-- expires or is released is discarded instead of becoming free.
--
-- KEYS     see expired.lua
-- ARGV     default: an integer > 0; channel: notified when the default is set; name:
--          'acquire', 'release', 'extend' or 'add'; then the arguments of that operation
--
-- Returns  the reply of the operation. If the stored total differs from the default at an acquire that is granted
--          or refused as a whole, a colon and that total follow
-- Writes   KEYS[1]: the default less the permits in KEYS[3] if it is missing, or less the
--          discarded permits; and what the operation writes
-- Publishes  the number of free permits if the default was set; then what the operation
--          publishes, which for a release includes the permits that are then discarded
-- Repeat   see record.lua
function operations.with_default(cmd, default, channel, name, ...)
  local free, set, expired = read_state()
  if not free then
    return set
  end
  default = tonumber(default)
  local used = redis.call('ZCARD', permits) - expired
  local excess = set and math.max(0, free + used - default) or 0

  local function discard(n)
    n = math.min(n, excess)
    if n > 0 then
      redis.call('INCRBY', KEYS[1], format_int(-n))
      excess = excess - n
    end
  end

  if not set then
    if name == 'add' and default - used - expired + tonumber((...)) > max_permits then
      return 3
    end
    redis.call('SET', KEYS[1], format_int(default - used - expired)) -- collect_expired adds the expired ones
    if default > used then
      publish(cmd, channel, default - used)
    end
  end
  discard(expired)
  local reply = cmd:run(name, ...)
  if name == 'release' then
    discard(math.floor(reply / 2))
  elseif name == 'acquire' and type(reply) == 'number' and set and free + used ~= default then
    return string.format('%.0f:%.0f', reply, free + used)
  end
  return reply
end
