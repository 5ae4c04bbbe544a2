-- lib_holder.lua: shared functions for holder IDs, the server's clock and publishing. It is prepended to
-- all scripts of this package except acquire.lua, release.lua and renew.lua.
--
-- KEYS[1]  lock  hash: holder ID -> number of holds; absent if the lock is free. A holder ID of this
--                module is <client id>:<owner id>:<sequence number>. The number grows with every new ID
--                of a client, and an ID isn't used again once it has left the lock, so a delayed duplicate
--                finds nothing that it could change
-- ARGV     see the script that follows
--
-- Returns  nothing: this file only defines functions
-- Writes   see the script that follows      Publishes  see the script that follows
-- Repeat   see the script that follows

-- clock returns the server time in milliseconds.
local function clock()
  local t = redis.call('TIME')
  return t[1] * 1000 + math.floor(t[2] / 1000)
end

-- seq_of returns the sequence number of a holder ID if it belongs to client, and otherwise false or nil.
local function seq_of(holder, client)
  return string.sub(holder, 1, #client) == client and tonumber(string.match(holder, ':(%d+)$'))
end

-- client_of returns the client ID of a holder ID, including the colon.
local function client_of(holder)
  return string.match(holder, '^[^:]*:')
end

-- replace_holder replaces one holder ID with another, and sets the hold count and the TTL in ms.
--
-- The order of the commands matters. PEXPIRE is first because it needs no memory: after one write, Redis
-- lets a script run HSET even at maxmemory. HDEL is last so that the hash is never empty. An empty hash is
-- deleted, and a script can't recreate a key while its cluster slot is migrating.
local function replace_holder(lock, from, to, count, ttl)
  redis.call('PEXPIRE', lock, string.format('%.0f', ttl))
  redis.call('HSET', lock, to, count)
  if from ~= to then
    redis.call('HDEL', lock, from)
  end
end

-- publish announces a release, and returns the number of subscribers, or -1 if PUBLISH was rejected.
-- A user without ACL permissions for the channel must still be able to unlock.
local function publish(channel)
  if channel == '' then
    return 0
  end
  local subscribers = redis.pcall('PUBLISH', channel, '0')
  return type(subscribers) == 'number' and subscribers or -1
end

-- require_primary raises an error on a replica or in a cluster that is down, by a write that changes nothing. Call it
-- before a reply that says "busy" or "not held" without a write: a former primary would answer from stale data.
local function require_primary(lock)
  local reply = redis.pcall('HDEL', lock, 'holdfast:none')
  if type(reply) == 'table' and (string.find(reply.err, 'READONLY') or string.find(reply.err, 'cluster is down')) then
    redis.call('HDEL', lock, 'holdfast:none')
  end
end
