-- lib_rwlock.lua: opens every script of the read-write lock: who reads, and who waits.
--
-- KEYS[1]  lock     hash: mode -> read | write, holder -> number of read holds,
--                   <holder>:write -> number of write holds; absent = free. A holder of this
--                   module is <client id>:<owner id>:<number>, one for each client that is in,
--                   and no number comes back. Each read hold of Redisson's has a key of its
--                   own, whose time to live is its lease; a client of this module has one, for
--                   all its readers, with the number of the latest request about them. A holder none of whose keys is left reads no more
-- KEYS[2]  writers  sorted set: who waits to write -> ms until which that counts
-- KEYS[3]  readers  sorted set: who waits to read -> the same; '' -> the end of the
--                   readers' turn
-- KEYS[4]  none     never exists: so Redis doesn't run the script while the lock's cluster slot
--                   moves. (renew.lua and holders.lua have KEYS of their own)
-- ARGV     of the script that follows
--
-- Returns  nothing: these are functions. The keys of read holds are named after
--          fields of the hash, so that they can't all stand in KEYS; their slot is the lock's
-- Writes   through stand(), turn() and hold(): KEYS[1] to KEYS[3]      Publishes  nothing
-- Repeat   see the script that follows
local forever = 3153600000000 -- a century: what has no expiry

-- clock is the server's, in ms: all times are compared by it.
local function clock()
  local t = redis.call('TIME')
  return t[1] * 1000 + math.floor(t[2] / 1000)
end

-- mode_of returns read, write, free, or foreign for a hash that is no read-write lock.
local function mode_of(lock)
  local mode = redis.call('HGET', lock, 'mode')
  if mode == 'read' or mode == 'write' then
    return mode
  end
  return (mode or redis.call('EXISTS', lock) == 1) and 'foreign' or 'free'
end

-- key_of is the key of a holder's read hold i.
local function key_of(lock, holder, i)
  local start = string.find(lock, '{', 1, true) and lock or '{' .. lock .. '}'
  return start .. ':' .. holder .. ':rwlock_timeout:' .. i
end

-- ttl_of is how long a key lives, -2 if it isn't there.
local function ttl_of(key)
  local ttl = redis.call('PTTL', key)
  return ttl == -1 and forever or ttl
end

-- ours reports whether a holder is one of this module's: Redisson's have two parts.
local function is_go_holder(holder)
  return string.find(holder, '^[^:]*:.*:%d+$')
end

-- life is how long the longest of a holder's n read holds lasts, -2 if none does.
-- No owner has ten thousand; a foreign hash may seem to.
local function read_ttl(lock, holder, n)
  if is_go_holder(holder) then
    return ttl_of(key_of(lock, holder, 1))
  end
  local longest = -2
  for i = math.max(1, n - 9999), n do
    longest = math.max(longest, ttl_of(key_of(lock, holder, i)))
  end
  return longest
end

-- number_of is the number of a client's own holder, nil for one of somebody else.
local function seq_of(holder, client)
  return string.sub(holder, 1, #client) == client and tonumber(string.match(holder, ':(%d+)$'))
end

local function client_of(holder)
  return string.match(holder, '^[^:]*:')
end

-- crowd is how many fields of a lock are still read all at once: that takes Redis half a
-- millisecond.
local max_full_scan = 100

-- one_of_many looks at a few of many readers, and returns how long the lock lasts if one of
-- them reads, nil if none does. except and those of client don't count.
local function sample_readers(lock, except, client)
  -- pcall: a user without the right to this command has all of them looked at.
  for _, holder in ipairs(redis.pcall('HRANDFIELD', lock, 8)) do
    local n = tonumber(redis.call('HGET', lock, holder))
    if n and string.find(holder, ':', 1, true) and holder ~= except and not (client and seq_of(holder, client)) and read_ttl(lock, holder, n) ~= -2 then
      return ttl_of(lock)
    end
  end
end

-- others looks at all holders but one. It returns how long the longest of them reads (-2:
-- nobody does), whether one writes, and whether there are fields that no lock has. Holders
-- that read no more go on the way.
--
-- request is a holder that a client asks for: then earlier ones of that client go, too, since
-- nobody wants them any more. Also returned are the mode of what went so, nil if nothing did,
-- and whether the request came before, or a later one did: then it has come late.
--
-- Of a crowd of readers only a few are looked at. The longest then is as long as the lock lasts,
-- which may be longer; and what a client asked for before keeps writers out until its end.
local function scan_holders(lock, except, request)
  local client = request and client_of(request)
  if redis.call('HLEN', lock) > max_full_scan and redis.call('HGET', lock, 'mode') == 'read' then
    local lock_ttl = sample_readers(lock, except, client)
    if lock_ttl then
      return lock_ttl, false, false, false
    end
  end
  local all = redis.call('HGETALL', lock)
  local longest, writes, foreign, stale = -2, false, false, {}
  local dropped, superseded = nil, false
  for i = 1, #all, 2 do
    local field, n = all[i], tonumber(all[i + 1])
    local writer = string.sub(field, -6) == ':write'
    local holder = writer and string.sub(field, 1, -7) or field
    local seq = client and seq_of(holder, client)
    if field == 'mode' or holder == except then
      -- looked at by the caller
    elseif not n or not string.find(field, ':', 1, true) then
      foreign = true
    elseif seq and seq >= seq_of(request, client) then
      superseded = true
    elseif seq then
      stale[#stale + 1] = field
      dropped = (writer or dropped == 'write') and 'write' or 'read'
    elseif writer then
      writes = true
    else
      local ttl = read_ttl(lock, field, n)
      longest = math.max(longest, ttl)
      if ttl == -2 then
        stale[#stale + 1] = field
      end
    end
  end
  if not foreign and not superseded then
    for _, field in ipairs(stale) do
      redis.call('HDEL', lock, field)
      redis.call('DEL', key_of(lock, field, 1))
    end
    if #stale > 0 and redis.call('HLEN', lock) == 1 then
      redis.call('DEL', lock) -- only the mode was left
    end
  end
  return longest, writes, foreign, superseded, dropped
end

-- latest is the number of the latest request that said how a holder reads. It stands in the key
-- of the read holds.
local function latest_seq(lock, holder)
  return tonumber(redis.call('GET', key_of(lock, holder, 1)) or 0)
end

-- read_lease_for returns the lease, in ms, that a request gives a holder's read holds. wanted is
-- the lease that it asks for, and left is the time until the request ends.
--
-- A late request grants no more than left. But a renewal may have overtaken it, so it never
-- reduces the current lease below wanted. That is enough, because wanted covers every hold that
-- remains, and is a full lease if one of them is renewed. Only the excess of a released hold is cut.
local function read_lease_for(lock, holder, wanted, remaining)
  if wanted <= remaining then
    return wanted
  end
  -- The read holds of a writer are protected by the expiry of the whole lock.
  local writes = redis.call('HEXISTS', lock, holder .. ':write') == 1
  return math.max(remaining, math.min(wanted, ttl_of(writes and lock or key_of(lock, holder, 1))))
end

-- hold writes how a holder has the lock from now on, as the request of this number says: so
-- many read and write holds, and how long they last. As long as it writes, the lock's life is
-- never shortened. read_lease replaces the current one: see read_lease_for. longest is how long
-- others read. What is taken away goes first: then Redis lets the rest be written even where its
-- memory is full.
local function store_holds(lock, holder, seq, reads, read_lease, writes, write_lease, longest)
  if writes == 0 then
    redis.call('HDEL', lock, holder .. ':write')
  elseif redis.call('HEXISTS', lock, holder .. ':write') == 1 then
    longest = math.max(longest, ttl_of(lock))
  end
  if reads == 0 then
    redis.call('HDEL', lock, holder)
    redis.call('DEL', key_of(lock, holder, 1))
  else
    redis.call('HSET', lock, holder, reads)
    redis.call('SET', key_of(lock, holder, 1), string.format('%.0f', seq), 'PX', read_lease)
    longest = math.max(longest, read_lease)
  end
  if writes > 0 then
    redis.call('HSET', lock, 'mode', 'write', holder .. ':write', writes)
    longest = math.max(longest, write_lease)
  else
    redis.call('HSET', lock, 'mode', 'read')
  end
  redis.call('PEXPIRE', lock, longest)
end

-- stand notes that somebody waits, which counts for ms, and forgets whom to count no more.
local function enqueue(key, ticket, now, ms)
  local ttl = redis.call('PTTL', key)
  redis.call('ZREMRANGEBYSCORE', key, '-inf', now)
  redis.call('ZADD', key, now + ms, ticket)
  if ttl < ms then
    redis.call('PEXPIRE', key, ms)
  end
end

-- turn_of is until when it is the turn of the readers that waited for a writer to go,
-- 0 if it isn't.
local function read_phase_end(readers, now)
  local score = tonumber(redis.call('ZSCORE', readers, '') or 0)
  return score > now and score or 0
end

-- turn begins the readers' turn, if there are any that wait.
local function start_read_phase(readers, now, ms)
  if redis.call('ZCOUNT', readers, '(' .. now, '+inf') > 0 then
    enqueue(readers, '', now, ms)
  end
end

-- tell publishes and returns how many listen, -1 if that was refused: a user without rights
-- to the channel must still be able to unlock.
local function publish(channel, message)
  local reply = redis.pcall('PUBLISH', channel, message)
  return type(reply) == 'number' and reply or -1
end
