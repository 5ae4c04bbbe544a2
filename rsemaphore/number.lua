-- number.lua: opens the operations on a number of permits.
--
-- KEYS[1]  free     string: number of free permits, may be negative; absent = 0
-- KEYS[2]  record   see record.lua, which opens the script
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   nothing      Publishes  nothing by itself
-- Repeat   see record.lua
local max_permits = 9007199254740991 -- 2^53 - 1: every number up to it is exact

-- number returns the number of free permits, and whether it was ever set. If the key
-- holds something else it returns nil, and what an operation has to return then.
local function read_free()
  local value = text(KEYS[1])
  if not value then
    return 0, false
  end
  local n = value ~= other_type and tonumber(value)
  if not n or value ~= '0' and not string.match(value, '^-?[1-9]%d*$') or n > max_permits or n < -max_permits then
    return nil, value == other_type and other_type or other_value
  end
  return n, true
end

-- publish tells waiters, and returns whether they could be told: a user without rights
-- to the channel must still be able to give permits back.
local function publish(channel, n)
  local reply = redis.pcall('PUBLISH', channel, string.format('%.0f', n))
  return not (type(reply) == 'table' and reply.err)
end
