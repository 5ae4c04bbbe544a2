-- permits_counter.lua: the operations that can create the counter of an expirable semaphore.
--
-- KEYS     see expired.lua
-- ARGV     those of add.lua and set.lua
--
-- Returns  see add.lua and set.lua
-- Writes   what they write, and the expiry of KEYS[3]      Publishes  what they publish
-- Repeat   see record.lua
function operations.add(cmd, ...)
  local reply = add_free(cmd, ...)
  if type(reply) == 'number' then
    sync_expiry(KEYS[1], permits, now)
  end
  return reply
end

function operations.set(cmd, ...)
  local is_limited = redis.call('PTTL', permits) >= 0 -- without a counter, a limit has set that
  local reply = set_free(cmd, ...)
  if is_limited and (reply == 1 or reply == 2) then -- collect_expired returns those that have expired
    redis.call('DECRBY', KEYS[1], format_int(redis.call('ZCARD', permits)))
  end
  if type(reply) == 'number' then
    sync_expiry(KEYS[1], permits, now)
  end
  return reply
end
