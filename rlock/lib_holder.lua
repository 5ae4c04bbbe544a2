-- lib_holder.lua: opens the scripts of the exclusive locks (except acquire.lua, release.lua and renew.lua): who holds
-- a lock, and what time it is.
--
-- KEYS[1]  lock  hash: holder -> number of holds; absent = free. A holder of this module is
--                <client id>:<owner id>:<number>. The number grows with every acquisition
--                of a client and never comes back, so a copy of a command that comes late
--                finds nothing that it could touch
-- ARGV     of the script that follows
--
-- Returns  nothing: these are functions
-- Writes   what the script that follows says, through them      Publishes  likewise
-- Repeat   see the script that follows
local function clock()
  local t = redis.call('TIME')
  return t[1] * 1000 + math.floor(t[2] / 1000)
end

-- number_of returns the number of the client's own holder, nil for one of somebody else.
local function number_of(holder, client)
  return string.sub(holder, 1, #client) == client and tonumber(string.match(holder, ':(%d+)$'))
end

local function client_of(holder)
  return string.match(holder, '^[^:]*:')
end

-- pass_on has one holder take the place of another, with so many holds, for so many ms. The order
-- matters. Behind a command that needs no memory, HSET may have some though it is full. And the hash is never
-- empty in between: it would go, and in a cluster slot that moves no script can make it again.
local function pass_on(lock, from, to, count, left)
  redis.call('PEXPIRE', lock, left)
  redis.call('HSET', lock, to, count)
  if from ~= to then
    redis.call('HDEL', lock, from)
  end
end

-- tell publishes a release and returns how many listen, -1 if that was refused: a user
-- without rights to the channel must still be able to unlock.
local function tell(channel)
  if channel == '' then
    return 0
  end
  local told = redis.pcall('PUBLISH', channel, '0')
  return type(told) == 'number' and told or -1
end
