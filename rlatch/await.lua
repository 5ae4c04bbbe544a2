-- await.lua: check whether a latch is open, or has opened since the caller's first check.
--
-- KEYS[1]  latch    string: the count; absent = 0 = open
-- KEYS[2]  opened   private key, see count.lua
-- ARGV[1]  ttl      of KEYS[2] in ms; longer than the caller's time between checks
-- ARGV[2]  seen     the value of KEYS[2] at the first check; absent in the first check
--
-- Returns  0  it is open, or has opened since the first check
--          1  the key holds a string that is not a count
--          2  after the first check, both keys are gone: Redis has lost them, or KEYS[2] has expired
--          10 + n  it is closed; n is the value of KEYS[2]
-- Writes   KEYS[2] if the latch is closed, and its expiry      Publishes  nothing
-- Repeat   safe: it never changes an existing value
local count, ttl, seen = redis.call('GET', KEYS[1]), ARGV[1], ARGV[2]

-- open returns the reply for an open latch. On a demoted primary, whose data may be stale, its write raises READONLY.
local function open()
  local probe = redis.pcall('PEXPIRE', KEYS[2], ttl)
  if type(probe) == 'table' and (string.find(probe.err, 'READONLY') or string.find(probe.err, 'cluster is down')) then
    redis.call('PEXPIRE', KEYS[2], ttl)
  end
  return 0
end

if not count then
  local is_gone = seen and not redis.call('GET', KEYS[2])
  open()
  return is_gone and 2 or 0
end
if not string.find(count, '^%-?%d+$') then
  return 1
end
if tonumber(count) <= 0 then
  return open()
end
local opened = redis.call('GET', KEYS[2])
-- The key can expire and be recreated, so neither its absence nor '0' indicates an opening.
if seen and opened and opened ~= '0' and opened ~= seen then
  return open()
end
if redis.call('PEXPIRE', KEYS[2], ttl) == 0 then
  redis.call('SET', KEYS[2], 0, 'PX', ttl)
end
return 10 + tonumber(opened or 0)
