-- acquire.lua: read or write, in the name of a client that may be in already.
--
-- KEYS[1]  lock, KEYS[2] writers, KEYS[3] readers: see lib_rwlock.lua
-- ARGV[1]  holder       who is to have it: another for each request
-- ARGV[2]  ends         when this request ends, by the server's clock in ms
-- ARGV[3]  present      the holder by which this client is in; '': it isn't
-- ARGV[4]  mode         read, write: what is asked for
-- ARGV[5]  reads        the number of read holds that the client then has
-- ARGV[6]  read lease   milliseconds, for all of them
-- ARGV[7]  writes       the number of write holds, and
-- ARGV[8]  write lease  their milliseconds
-- ARGV[9]  waits        milliseconds for which it counts that the caller waits; 0: it doesn't
-- ARGV[10] place        by which it waits; '': it doesn't
--
-- Returns  {0, now}        present isn't in; nothing was written
--          {1, now, left}  granted, for so many ms
--          {2, now, left}  refused for so many ms (-1: without expiry): somebody else has it,
--                          or those go first who wait already
--          {3, now}        the request had ended; nothing was written
--          {4, now}        this request, or a later one of the client, was there before
--          {5, now}        the key is a hash, but no read-write lock; nothing was written
-- Writes   KEYS[1] to KEYS[3], and the key of the client's read holds      Publishes  nothing
-- Repeat   safe: a further copy does nothing. One that comes late takes the lock, if it is
--          free, until the request's end at most, or a place; the client's next command speaks
--          for it, too. It doesn't undo a renewal of present: see read_lease_for
local lock, writers, readers = KEYS[1], KEYS[2], KEYS[3]
local holder, ends, present, mode = ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4]
local reads, writes, waits = tonumber(ARGV[5]), tonumber(ARGV[7]), tonumber(ARGV[9])
local place = ARGV[10] ~= '' and ARGV[10] or holder

local now = clock()
if ends <= now then
  return { 3, now }
end
local is = mode_of(lock)
if is == 'foreign' then
  return { 5, now }
end
local longest, written, strange, later = -2, false, false, false
if is ~= 'free' then
  longest, written, strange, later = others(lock, present, holder)
end
if strange then
  return { 5, now }
end
local number = number_of(holder, client_of(holder))
if later or present ~= '' and latest(lock, present) >= number then
  return { 4, now }
end
if present ~= '' and redis.call('HEXISTS', lock, present) + redis.call('HEXISTS', lock, present .. ':write') == 0 then
  return { 0, now }
end
local ttl = redis.call('PTTL', lock)

local function refuse(key, left, ms)
  if waits > 0 then
    stand(key, place, now, ms or waits)
  end
  return { 2, now, left }
end

if mode == 'write' then
  if written then
    return refuse(writers, ttl)
  end
  if longest ~= -2 or present ~= '' then
    return refuse(writers, longest == forever and -1 or math.max(longest, ttl))
  end
  local turn_ends = turn_of(readers, now)
  -- '' itself counts, too.
  if turn_ends > 0 and redis.call('ZCOUNT', readers, '(' .. now, '+inf') > 1 then
    return refuse(writers, turn_ends - now)
  end
  if redis.call('ZSCORE', readers, '') then
    redis.call('DEL', readers) -- they have had their turn: who lives stands again
  end
  redis.call('ZREM', writers, place)
else
  if written or present ~= '' and redis.call('HEXISTS', lock, present .. ':write') == 1 then
    -- No longer than the lock can last: a reader that dies with the writer
    -- shouldn't keep others out after both.
    return refuse(readers, ttl, ttl < 0 and waits or math.min(waits, ttl + 1000))
  end
  local top = redis.call('ZREVRANGE', writers, 0, 0, 'WITHSCORES')
  local last, turn_ends = tonumber(top[2] or 0), turn_of(readers, now)
  if last > now and (turn_ends == 0 or not redis.call('ZSCORE', readers, place)) then
    if turn_ends > 0 then
      return { 2, now, math.min(last, turn_ends) - now } -- it isn't its turn, but may be at the next
    end
    return refuse(readers, last - now)
  end
  if redis.call('ZREM', readers, place) == 1 and redis.call('ZCARD', readers) == 1 then
    redis.call('ZREM', readers, '') -- the last of those whose turn it was
  end
end

local grantee = present ~= '' and present or holder
local read_lease = read_lease_for(lock, grantee, tonumber(ARGV[6]), ends - now)
local write_lease = math.min(tonumber(ARGV[8]), ends - now)
hold(lock, grantee, number, reads, read_lease, writes, write_lease, longest)
return { 1, now, math.max(read_lease, write_lease) }
