-- window.lua: opens the operations on a limiter, and available.lua.
--
-- KEYS[1]  limiter  hash: rate, interval (ms), type ('0' over all clients, '1' per
--                   client), keepAliveTime (ms, '0' = none); absent = no rate set
-- KEYS[2]  record   see record.lua, which opens the script; available.lua has none
-- KEYS[3]  value    string: permits left in the window; absent = not counted yet
-- KEYS[4]  permits  sorted set: the grants. Score = ms when it was granted, member =
--                   0x10, 16 bytes of an id, the permits in 32 bits, low byte first
-- KEYS[5]  and KEYS[6]: value and permits of this client, for type 1
-- KEYS[7]  basis    private key: the rate by which KEYS[5] was written. Who changes the
--                   rate of all clients knows the window of one
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   through its functions: the expiry of KEYS[1], and value and permits of one of
--          the windows      Publishes  nothing
-- Repeat   see record.lua
local limiter = KEYS[1]
local rate, interval, keep_alive_time -- nil if no rate is set
local value, permits, basis     -- of the window that counts
local bad_key                     -- what stands there instead, as record.lua calls it

-- choose takes the window for a type of rate.
local function select_window(kind)
  value, permits, basis = KEYS[3], KEYS[4], nil
  if kind == '1' then
    value, permits, basis = KEYS[5], KEYS[6], KEYS[7]
  end
end

-- configure reads the rate.
local function read_config()
  local config = redis.pcall('HMGET', limiter, 'rate', 'interval', 'keepAliveTime', 'type')
  if config.err and string.find(config.err, 'WRONGTYPE') then
    bad_key = 'type'
    return
  elseif config.err then
    redis.call('HMGET', limiter, 'rate') -- raises the error
  end
  rate, interval, keep_alive_time = tonumber(config[1] or ''), tonumber(config[2] or ''), tonumber(config[3] or '') or 0
  select_window(config[4])
  if not (rate and interval) and redis.call('EXISTS', limiter) == 1 then
    bad_key = 'value'
  end
end
read_config()

-- So many grants may still be read, and so many dropped, by this command. Redis needs
-- a fifth of a millisecond for that. Only a wrong value has it read more.
local readable, droppable = 200, 200

-- whole writes a number without exponent.
local function format_int(n)
  return string.format('%.0f', n)
end

-- count is how many permits a member stands for.
local function permits_of(member)
  local a, b, c, d = string.byte(member, -4, -1)
  return d and a + 256 * (b + 256 * (c + 256 * d)) or 0
end

-- grant is the member for n permits; id are its first 17 bytes.
local function make_member(id, n)
  return id .. string.char(n % 256, math.floor(n / 256) % 256, math.floor(n / 65536) % 256, math.floor(n / 16777216))
end

-- left reads how many permits are left; nil if nobody knows.
local function read_free()
  local n = tonumber(redis.call('GET', value) or '')
  if n and basis then
    local old_rate = tonumber(redis.call('GET', basis) or '')
    n = old_rate and n + rate - old_rate
  end
  return n
end

-- leave writes how many permits are left.
local function write_free(n)
  redis.call('SET', value, format_int(n))
  if basis then -- it is of use as long as there are grants
    redis.call('SET', basis, format_int(rate), 'PX', format_int(interval + 60000))
  end
end

-- sum is how many permits the grants of these ranks stand for.
local function sum(first, last)
  local n = 0
  for _, member in ipairs(redis.call('ZRANGE', permits, first, last)) do
    n = n + permits_of(member)
  end
  return n
end

-- outlive has the window live as long as the limiter, and until its grants have left
-- it: whoever sets the limiter anew must not grant them a second time.
local function sync_expiry()
  local ttl = redis.call('PTTL', limiter)
  if ttl >= 0 then
    ttl = format_int(math.max(ttl, interval + 1))
    redis.call('PEXPIRE', value, ttl)
    redis.call('PEXPIRE', permits, ttl)
  else -- it may have had an end before
    redis.call('PERSIST', permits)
  end
end

-- used has a limiter with keepAliveTime live on; for 2 s longer than its interval at
-- least, so that those who wait for the next permit still find it.
local function keep_alive()
  if keep_alive_time > 0 then
    redis.call('PEXPIRE', limiter, format_int(math.max(keep_alive_time, interval + 2000)))
  end
  sync_expiry()
end

-- restamp has the newest grants, which lie in the future, count from now on: the
-- server's clock was set back, and they would stay for as long as that. If there are
-- too many, one grant takes the place of all.
local function restamp(ahead, now)
  if ahead <= 200 then
    local args = {}
    for _, member in ipairs(redis.call('ZRANGE', permits, -ahead, -1)) do
      args[#args + 1] = format_int(now)
      args[#args + 1] = member
    end
    redis.call('ZADD', permits, 'XX', unpack(args))
    return
  end
  local rest, most = math.max(rate - (read_free() or 0), ahead), 4294967295
  redis.call('UNLINK', permits)
  write_free(rate - rest)
  for i = 1, 200 do
    redis.call('ZADD', permits, format_int(now), make_member('\16' .. string.format('%016d', i), math.min(rest, most)))
    rest = rest - most
    if rest <= 0 then
      break
    end
  end
  sync_expiry()
end

-- look returns what the window is at this moment:
-- now, edge  ms; grants before edge have left the window. One at edge itself is an
--            interval old in whole ms, and may be younger by less than one
-- expired    how many grants have left, but still stand in the set
-- live       how many are in the window
-- free       how many permits could be granted; below 0 after the rate was lowered
-- atLeast    free may be more: too many grants have left to count them all at once
-- single     every grant is of one permit
-- total      permits of all grants in the set
-- drop, old  how many grants can be dropped now, and their permits
local function read_window()
  local time = redis.call('TIME')
  local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
  local w = {now = now, edge = now - interval}
  local all = redis.call('ZCARD', permits)
  w.expired = all > 0 and redis.call('ZCOUNT', permits, '-inf', '(' .. format_int(w.edge)) or 0
  w.live = all - w.expired
  if w.live == 0 then
    w.free, w.total, w.old, w.drop = rate, 0, 0, all -- whatever value says: nothing adds up over time
    return w
  end
  -- Clocks of Java clients may be ahead by a little.
  local ahead = redis.call('ZCOUNT', permits, '(' .. format_int(now + math.min(interval / 10, 1000)), '+inf')
  if ahead > 0 then
    restamp(ahead, now)
    return read_window()
  end

  w.drop = math.min(w.expired, droppable)
  droppable = droppable - w.drop
  w.old = w.drop > 0 and sum(0, w.drop - 1) or 0
  local free = read_free()
  w.total = free and rate - free
  -- Each grant is of one permit at least. Redisson may leave a value that can't be.
  if not free or w.total - w.old < all - w.drop then
    w.total = w.old + sum(w.drop, -1)
    if w.live > 200 then -- the next command needn't count them
      write_free(rate - w.total)
      sync_expiry()
    end
  end
  w.single = w.total == all
  w.free = rate - w.total + w.old
  if w.single then
    w.free = rate - w.live
  elseif w.expired > w.drop and w.live <= readable then
    readable = readable - w.live
    w.free = rate - sum(w.expired, -1)
  elseif w.expired > w.drop then
    w.free, w.atLeast = w.free + w.expired - w.drop, true
  end
  return w
end

-- tidy drops grants that have left the window, and writes how many permits are left
-- when some more are taken; below 0: released.
local function prune(w, taken)
  if w.live == 0 then
    redis.call('UNLINK', permits)
  elseif w.drop > 0 then
    redis.call('ZREMRANGEBYRANK', permits, 0, w.drop - 1)
  end
  write_free(rate - w.total + w.old - taken)
end
