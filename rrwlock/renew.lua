-- renew.lua: give holds a fresh lease.
--
-- KEYS[i]    lock    see lib_rwlock.lua
-- ARGV[1]    lease   milliseconds; 0 only checks, and writes nothing
-- ARGV[i+1]  holder  the ID under which the client should hold KEYS[i]
--
-- Returns  for each  1  held, and unless it only checks, for at least lease more
--                    0  not held; nothing was written
-- Writes   the expiry of KEYS[i] and of the key of the client's read holds; neither is ever
--          shortened      Publishes  nothing
-- Repeat   safe: a duplicate can only renew again, and finds nothing after a release
local lease = tonumber(ARGV[1])

-- extend writes even if the key lasts long enough: replicas may lack that expiry, and WAIT covers only its
-- connection's writes. Like update.lua, it gives a key without expiry a century.
local function extend(key)
  redis.call('PEXPIRE', key, string.format('%.0f', math.max(ttl_of(key), lease)))
end

local held = {}
for i, lock in ipairs(KEYS) do
  local holder = ARGV[i + 1]
  -- pcall: a key of another type is a lost hold, not a failure of the others.
  local exists = redis.pcall('HEXISTS', lock, holder .. ':write')
  if type(exists) == 'table' and not string.find(exists.err, 'WRONGTYPE') then
    redis.call('HEXISTS', lock, holder) -- raises any other error, such as a missing ACL permission
  end
  local writes = exists == 1
  -- Both keys in one command, which Redis rejects if only one of them has migrated to another node.
  local reads = redis.pcall('HEXISTS', lock, holder) == 1 and redis.call('EXISTS', lock, key_of(lock, holder, 1)) == 2
  held[i] = (writes or reads) and 1 or 0
  if reads and lease > 0 then
    extend(key_of(lock, holder, 1))
  end
  if held[i] == 1 and lease > 0 then
    extend(lock)
  else
    local probe = redis.pcall('HDEL', lock, 'holdfast:none') -- see require_primary in lib_rwlock.lua
    if type(probe) == 'table' and (string.find(probe.err, 'READONLY') or string.find(probe.err, 'cluster is down')) then
      redis.call('HDEL', lock, 'holdfast:none')
    end
  end
end
return held
