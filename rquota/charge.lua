-- charge.lua: charge a call to all limits of a quota, at the first time at which they have room; or confirm such a time.
--
-- KEYS[1]  quota     see state.lua
-- ARGV[1]  max_wait  how far ahead that time may be
-- ARGV[2]  reserved  the time to confirm, or 0. If it is no longer valid, the call is charged again
-- ARGV[3]  delay     how late that may be confirmed
-- ARGV[4…]           the limits, whose costs fit; see read_limits
--
-- Returns  {outcome, wait, time}, and for each limit what remains of it and the time until it is reset. outcome is
--          0  refused: there is room only at time, after wait
--          1  charged at time. Unless wait is negligible, the caller must confirm then
--          2  confirmed, likewise
--          3  postponed: the window with room can be reserved only after wait
-- Writes   KEYS[1] if the outcome is 1      Publishes  nothing
-- Repeat   safe: a duplicate only charges again, so less passes
local max_wait, reserved = tonumber(ARGV[1]), tonumber(ARGV[2])
local horizon = 600000000 -- ten minutes

local clock = redis.call('TIME')
local now = clock[1] * 1000000 + clock[2]
local paused_until, usages = parse(redis.call('GET', KEYS[1]), now)
if not paused_until then
  return redis.error_reply(not_a_quota)
end
local limits = read_limits(ARGV, 4, usages, now)

local is_valid = now - reserved <= tonumber(ARGV[3]) and paused_until <= math.max(now, reserved)
local time, next_window = math.max(now, paused_until), 0
for _, limit in ipairs(limits) do
  local excess, fits_at = limit.used + limit.cost - limit.capacity, limit.at
  if excess > 0 and limit.is_window then
    fits_at, next_window = limit.ends, math.max(next_window, limit.ends)
  elseif excess > 0 then
    fits_at = math.min(limit.at + math.ceil(excess * limit.period / limit.n), limit.ends)
  end
  time = math.max(time, fits_at)
  is_valid = is_valid and not (limit.is_window and now >= window_end(limit, reserved))
end

local reply
if is_valid then
  reply = { 2, math.max(reserved - now, 0), reserved }
elseif time - now > max_wait then
  reply = { 0, time - now, time }
elseif next_window - now > horizon then
  reply = { 3, next_window - now - horizon, time }
else
  reply = { 1, time - now, time }
  for _, limit in ipairs(limits) do
    charge(limit, time, usages, now)
  end
  store(paused_until, usages, now)
end

for _, limit in ipairs(limits) do
  local latest = math.max(now, limit.at)
  reply[#reply + 1] = math.max(math.floor(limit.capacity - used_at(limit, latest)), 0)
  reply[#reply + 1] = math.max(limit.is_window and window_end(limit, latest) or limit.ends, now) - now
end
return reply
