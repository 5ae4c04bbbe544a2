-- expired.lua: functions shared by the operations of an expirable semaphore. It follows
-- number.lua and permits_expiry.lua. Expired permits count as free.
--
-- KEYS[1]  free     see number.lua; absent = the semaphore isn't set, or its callers bring a limit
-- KEYS[3]  permits  sorted set: permit id, 16 bytes -> epoch ms at which it expires,
--                   922337203685477 = never
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   through collect_expired: removes expired permits from KEYS[3] and adds their
--          number to KEYS[1], if that exists      Publishes  nothing by itself
-- Repeat   see record.lua
local permits, never = KEYS[3], 922337203685477

-- read_state returns the number of free permits, whether it is set, and how many expired permits
-- are still in the sorted set. If the key holds another kind of value, it fails like read_free.
-- Pass is_empty if the sorted set is known to be empty; that saves a ZCOUNT.
local function read_state(is_empty)
  local free, set = read_free()
  if not free then
    return nil, set
  end
  local expired = is_empty and 0 or redis.call('ZCOUNT', permits, '-inf', now_text)
  return set and free + expired or 0, set, expired
end

-- collect_expired removes expired permits and adds them to the free ones. It handles at most 1,000,
-- so as not to block Redis. The rest still count as free.
local function collect_expired(expired, set)
  if expired == 0 then
    return
  end
  local n = math.min(expired, 1000)
  redis.call('ZREMRANGEBYRANK', permits, 0, n - 1)
  if set then
    redis.call('INCRBY', KEYS[1], format_int(n))
  end
end

-- expiry_of returns when a permit expires, or nil if it is unknown or has expired.
local function expiry_of(id)
  local score = tonumber(redis.call('ZSCORE', permits, id) or '')
  if score and score > now then
    return score
  end
end
