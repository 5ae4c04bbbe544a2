-- force.lua: remove the holders that the caller has seen.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  deadline    of this request, in ms of the server's clock
-- ARGV[2]  channel     notified that others can retry
-- ARGV[3]  read phase  see release.lua
-- ARGV[4]  fields      this and all further arguments: the hash fields to remove. A writer loses its
--                      read holds too
--
-- Returns  {1, now, subscribers}  removed; subscribers is -1 if Redis rejected PUBLISH
--          {0, now}               none of them holds the lock any more; it is unchanged
--          {3, now}               the deadline has passed; nothing was written
--          {5, now}               the key is a hash, but not a read-write lock; nothing was written
-- Writes   KEYS[1], KEYS[3], the keys of their read holds      Publishes  as release.lua
-- Repeat   safe if later holders have other IDs. Some handoffs keep the ID, and Redisson reuses its IDs;
--          the deadline limits how long a duplicate could remove such a holder
local lock, readers, channel = KEYS[1], KEYS[3], ARGV[2]

local now, holders = clock(), load_holders()
if tonumber(ARGV[1]) <= now then
  return { 3, now } -- deadline passed
end
local mode = mode_of(lock)
if mode == 'foreign' then
  return { 5, now } -- another kind of hash
end
local _, _, foreign = holders.scan(lock, '')
if foreign then
  return { 5, now } -- another kind of hash
end
-- remove removes a field and the keys of its read holds, and reports whether it existed.
local function remove(field)
  local n = tonumber(redis.call('HGET', lock, field) or 0) or 0
  if redis.call('HDEL', lock, field) == 0 then
    return false
  end
  for j = math.max(1, n - 9999), n do
    redis.call('DEL', key_of(lock, field, j))
  end
  redis.call('DEL', key_of(lock, field, 1))
  return true
end
local released = false
for i = 4, #ARGV do
  if remove(ARGV[i]) then
    released = true
    -- A writer's read holds may have reached Redis only after the caller looked.
    if string.sub(ARGV[i], -6) == ':write' then
      remove(string.sub(ARGV[i], 1, -7))
    end
  end
end
if not released then
  return { 0, now } -- not held
end
local longest, has_writer = holders.scan(lock, '')
if longest == -2 and not has_writer then
  redis.call('DEL', lock)
end
if mode == 'write' then
  start_read_phase(readers, now, tonumber(ARGV[3]))
end
return { 1, now, publish(channel, mode == 'write' and '1' or '0') } -- released
