-- expired.lua: opens, behind number.lua, the operations on permits that expire: it reads
-- how things stand, with what has expired counted as free.
--
-- KEYS[1]  free     see number.lua; absent = the semaphore isn't set
-- KEYS[3]  permits  sorted set: permit id, 16 bytes -> epoch ms at which it expires,
--                   922337203685477 = never
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   through collect(): KEYS[3] without what has expired, KEYS[1] with as many
--          more, unless it is absent      Publishes  nothing by itself
-- Repeat   see record.lua
local permits, never = KEYS[3], 922337203685477

local function format_int(n)
  return string.format('%.0f', n)
end

-- look returns the number of free permits, whether it was set, and how many of them
-- have expired and still stand in the set; or what number() returns for another value.
local function read_state()
  local free, set = read_free()
  if not free then
    return nil, set
  end
  local expired = redis.call('ZCOUNT', permits, '-inf', format_int(now))
  return set and free + expired or 0, set, expired
end

-- collect moves back what has expired. A thousand at a time: Redis does nothing else
-- meanwhile, and the others count as free where they are.
local function collect_expired(expired, set)
  if expired == 0 then
    return
  end
  local n = math.min(expired, 1000)
  redis.call('ZREMRANGEBYRANK', permits, 0, n - 1)
  if set then
    redis.call('INCRBY', KEYS[1], n)
  end
end

-- lives returns when a permit expires, or nil if it is unknown or has expired.
local function expiry_of(id)
  local score = tonumber(redis.call('ZSCORE', permits, id) or '')
  if score and score > now then
    return score
  end
end
