-- holders.lua: list the holders of the lock, if it is held in the given mode.
--
-- KEYS[1]  lock  see lib_rwlock.lua
-- ARGV[1]  mode  read, write
--
-- Returns  {1, now, field…}  the holders' hash fields; none if the lock is not held in this mode
--          {5, now}          the key is a hash, but not a read-write lock
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local lock, mode = KEYS[1], ARGV[1]

local current_mode = mode_of(lock)
if current_mode == 'foreign' then
  return { 5, clock() } -- another kind of hash
end
local found = { 1, clock() }
if current_mode == mode then
  local all = redis.call('HGETALL', lock)
  for i = 1, #all, 2 do
    if all[i] ~= 'mode' then
      found[#found + 1] = all[i]
    end
  end
end
return found -- the holders
