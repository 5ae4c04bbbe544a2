-- holders.lua: say who holds the lock in one mode.
--
-- KEYS[1]  lock  see lib_rwlock.lua
-- ARGV[1]  mode  read, write
--
-- Returns  {1, now, field…}  the fields of those who are in; none: it isn't held in this mode
--          {5, now}          the key is a hash, but no read-write lock
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only looks
local lock, mode = KEYS[1], ARGV[1]

local current_mode = mode_of(lock)
if current_mode == 'foreign' then
  return { 5, clock() }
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
return found
