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
local holder, deadline, current, mode = ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4]
local reads, writes, heartbeat_timeout = tonumber(ARGV[5]), tonumber(ARGV[7]), tonumber(ARGV[9])
local ticket = ARGV[10] ~= '' and ARGV[10] or holder

local now = clock()
if deadline <= now then
  return { 3, now }
end
local current_mode = mode_of(lock)
if current_mode == 'foreign' then
  return { 5, now }
end
local longest, has_writer, foreign, superseded = -2, false, false, false
if current_mode ~= 'free' then
  longest, has_writer, foreign, superseded = scan_holders(lock, current, holder)
end
if foreign then
  return { 5, now }
end
local seq = seq_of(holder, client_of(holder))
if superseded or current ~= '' and latest_seq(lock, current) >= seq then
  return { 4, now }
end
if current ~= '' and redis.call('HEXISTS', lock, current) + redis.call('HEXISTS', lock, current .. ':write') == 0 then
  return { 0, now }
end
local ttl = redis.call('PTTL', lock)

local function busy(key, retry_after, ms)
  if heartbeat_timeout > 0 then
    enqueue(key, ticket, now, ms or heartbeat_timeout)
  end
  return { 2, now, retry_after }
end

if mode == 'write' then
  if has_writer then
    return busy(writers, ttl)
  end
  if longest ~= -2 or current ~= '' then
    return busy(writers, longest == forever and -1 or math.max(longest, ttl))
  end
  local phase_end = read_phase_end(readers, now)
  -- '' itself counts, too.
  if phase_end > 0 and redis.call('ZCOUNT', readers, '(' .. now, '+inf') > 1 then
    return busy(writers, phase_end - now)
  end
  if redis.call('ZSCORE', readers, '') then
    redis.call('DEL', readers) -- they have had their turn: who lives stands again
  end
  redis.call('ZREM', writers, ticket)
else
  if has_writer or current ~= '' and redis.call('HEXISTS', lock, current .. ':write') == 1 then
    -- No longer than the lock can last: a reader that dies with the writer
    -- shouldn't keep others out after both.
    return busy(readers, ttl, ttl < 0 and heartbeat_timeout or math.min(heartbeat_timeout, ttl + 1000))
  end
  local top = redis.call('ZREVRANGE', writers, 0, 0, 'WITHSCORES')
  local last, phase_end = tonumber(top[2] or 0), read_phase_end(readers, now)
  if last > now and (phase_end == 0 or not redis.call('ZSCORE', readers, ticket)) then
    if phase_end > 0 then
      return { 2, now, math.min(last, phase_end) - now } -- it isn't its turn, but may be at the next
    end
    return busy(readers, last - now)
  end
  if redis.call('ZREM', readers, ticket) == 1 and redis.call('ZCARD', readers) == 1 then
    redis.call('ZREM', readers, '') -- the last of those whose turn it was
  end
end

local grantee = current ~= '' and current or holder
local read_lease = read_lease_for(lock, grantee, tonumber(ARGV[6]), deadline - now)
local write_lease = math.min(tonumber(ARGV[8]), deadline - now)
store_holds(lock, grantee, seq, reads, read_lease, writes, write_lease, longest)
return { 1, now, math.max(read_lease, write_lease) }
