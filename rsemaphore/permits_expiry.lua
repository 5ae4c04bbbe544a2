-- permits_expiry.lua: when the sorted set of permits expires. It precedes the scripts that change leases.
--
-- Without a counter the set expires with its last permit. Beside a counter it must last as long as that, because
-- its expired permits are still to be added to it. A set that has no expiry keeps none: Redisson and earlier
-- releases may hold permits in it, and they renew only the scores.
--
-- KEYS     none of its own
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   through sync_expiry: the expiry of the set      Publishes  nothing
-- Repeat   safe: the expiry follows from what is stored

-- sync_expiry updates the expiry of a set that has one.
local function sync_expiry(counter, set, now)
  local century = 3153600000000 -- stands for no expiry, because PERSIST would need another permission
  local old = redis.call('PTTL', set)
  if old < 0 or old > century / 2 then
    return
  end
  local ttl = redis.pcall('PTTL', counter) -- a renewal doesn't declare this key, and runs while the slot migrates
  local is_unknown = type(ttl) ~= 'number'
  if ttl == -1 then
    ttl = century
  elseif is_unknown or ttl == -2 then
    local last = tonumber(redis.call('ZRANGE', set, -1, -1, 'WITHSCORES')[2])
    ttl = math.max(math.min(last - now, century), is_unknown and old or 1)
  end
  redis.call('PEXPIRE', set, string.format('%.0f', ttl))
end
