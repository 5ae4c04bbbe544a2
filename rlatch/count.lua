-- count.lua: functions shared by the operations on a latch.
--
-- KEYS[1]  latch    string: the count; absent = 0 = open
-- KEYS[2]  record   see record.lua, which begins the script
-- KEYS[3]  opened   private key: when the latch last opened, in microseconds of the server's
--                   clock; '0' if it has not; it expires. It lets a waiter tell an opening from a
--                   loss, and detect an opening even if the latch has been set again since
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   through open: KEYS[1], KEYS[3]      Publishes  the message passed to open
-- Repeat   see record.lua
local latch, opened = KEYS[1], KEYS[3]

-- count returns the count, false if there is none, or other_type or other_value.
local function count()
  local value = text(latch)
  if not value or value == other_type then
    return value
  end
  local n = string.find(value, '^%-?%d+$') and tonumber(value)
  return n and n < 9223372036854775807 and n or other_value
end

-- publish notifies waiters and reports whether Redis accepted the command. A user without ACL
-- permission for the channel must still be able to count down.
local function publish(channel, message)
  local reply = redis.pcall('PUBLISH', channel, message)
  return not (type(reply) == 'table' and reply.err)
end

local function open(channel, message)
  redis.call('DEL', latch)
  -- A waiter that finds both keys gone reports a loss, so the key is created even if it was evicted. See leastOpenedTTL.
  local now = clock[1] .. string.format('%06d', clock[2])
  if not redis.call('SET', opened, now, 'XX', 'KEEPTTL') then
    redis.call('SET', opened, now, 'PX', '120000')
  end
  return publish(channel, message)
end
