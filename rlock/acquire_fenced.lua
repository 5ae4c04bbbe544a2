-- acquire_fenced.lua: like acquire.lua, but also issue a fencing token.
--
-- KEYS[1]  lock    see lib_holder.lua
-- KEYS[2]  token   integer: the last token issued; absent if there is none, or if it has expired
-- ARGV[1]  holder, ARGV[2] deadline, ARGV[3] lease, ARGV[4] count: see acquire.lua
-- ARGV[5]  keep    KEYS[2] expires that many ms after the lock, see token_ttl; 0: never
-- ARGV[6]  held    '1': the client holds the lock under this holder ID, and wants another token, for a
--                  re-entry or for its next caller
-- ARGV[7 and 8]    for the queue of clients, see queue.lua; absent if no caller waits
--
-- Returns  {1, now, ttl, token}  acquired; token is larger than all earlier ones, and at least the server time in microseconds
--          {0, now}              held is set, but the lock has been lost; nothing was written
--          {2 to 5, …}           see acquire.lua
--          {6, now}              KEYS[2] holds no token that can be incremented, or the clock is past the
--                                largest token; nothing was written
-- Writes   KEYS[1]; KEYS[2], which never decreases; the queue      Publishes  see queue.lua
-- Repeat   safe: see acquire.lua. A duplicate leaves a gap between two tokens
local lock, holder, count = KEYS[1], ARGV[1], ARGV[4]

local now = clock()
local last = last_token(KEYS[2])
if last then
  local time = redis.call('TIME')
  last = math.max(last, time[1] * 1000000 + time[2] - 1)
end
if not last or last >= 4503599627370495 then -- 2^52 - 1: the next token must be exact too
  return { 6, now } -- no usable token
end
if ARGV[6] == '1' and redis.call('HLEN', lock) < 2 and redis.call('HEXISTS', lock, holder) == 0 then
  require_primary(lock)
  return { 0, now } -- not held
end
local ttl = math.min(tonumber(ARGV[2]) - now, tonumber(ARGV[3]))
if ttl <= 0 then
  return { 3, now } -- deadline passed
end
local holders = redis.call('HLEN', lock)
local queue = open_queue(7, holders == 1, now)
if holders > 1 then
  return { 5, now } -- another kind of hash
elseif holders == 1 then
  local current, current_ttl = redis.call('HKEYS', lock)[1], redis.call('PTTL', lock)
  local seq, own_seq = seq_of(current, client_of(holder)), seq_of(holder, client_of(holder))
  if not seq then
    local status = queue and queue:settle(0, nil, 0, 1) -- nothing is free or taken; this client waits
    require_primary(lock)
    return { 2, now, current_ttl, current, status } -- busy
  elseif seq > own_seq then
    return { 4, now } -- superseded
  elseif seq == own_seq then
    ttl = math.max(ttl, current_ttl)
  end
  replace_holder(lock, current, holder, count, ttl)
elseif queue and queue:share(1) == 0 then
  return { 2, now, 0, '', (queue:settle(1, nil, 0, 1)) } -- busy: free, but offered to another client; this one waits
else
  redis.call('HSET', lock, holder, count)
  redis.call('PEXPIRE', lock, string.format('%.0f', ttl))
end
if queue then
  queue:settle(0, nil, 1) -- this client has taken the lock, and leaves the queue
end
local token = string.format('%.0f', last + 1) -- Lua's own conversion keeps only 14 digits
if ARGV[5] ~= '0' then
  redis.call('SET', KEYS[2], token, 'PX', token_ttl(last + 1, ttl, tonumber(ARGV[5])))
else
  redis.call('SET', KEYS[2], token)
end
return { 1, now, ttl, last + 1 } -- acquired
