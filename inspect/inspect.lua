-- inspect.lua: read the state of a primitive atomically.
--
-- KEYS[1]   name      of any type
-- KEYS[2]   token     string: the last fencing token
-- KEYS[3]   queue     list: waiters for a fair lock
-- KEYS[4]   timeout   sorted set: waiter in that queue -> expiry of its ticket, in ms
-- KEYS[5]   alive     sorted set: waiter in that queue -> expiry of its heartbeat, in ms
-- KEYS[6]   writers   sorted set: waiting writer -> expiry in ms
-- KEYS[7]   readers   sorted set: waiting reader -> expiry in ms; '' is not a waiter
-- KEYS[8]   leases    sorted set: permit -> expiry in ms
-- KEYS[9]   value     string: permits left in the window of a rate limiter
-- KEYS[10]  grants    sorted set: grant in that window -> its time in ms
-- KEYS[11]  opened    string: when a latch with this name was last opened
-- KEYS[12]  clients   sorted set: the queue of clients, by ticket ID; '*' is not a client.
--                     The keys of a limit's queue derive from it; see store.lua in internal/engine/sched
-- KEYS[13]  tickets   hash: ticket ID -> integers and commas; the fourth is the ticket's expiry in ms
-- KEYS[14]  changes   list: the last changes of an election's leader
-- ARGV[1]   prefix    of the keys of read holds
-- ARGV[2]   limit     integer: maximum length of a list; the total sizes are returned too
-- ARGV[3]   record    the key of a job's record, in the slot of KEYS[1]. It isn't in KEYS, because the ACL
--                     permission for it is optional
-- ARGV[4]   shared    like alive, with the heartbeats of Redisson from 4.9.0 on. Its permission is optional too
-- ARGV[5]   channel   of a semaphore
-- ARGV[6]   channel   of a latch
-- ARGV[7..] channel   of other primitives
--
-- Returns  a flat list of labels and values; labels that don't apply are omitted:
--          now, type, ttl (ms, -1: none), text, quota (the string of one), fields (a flat list), len (their number),
--          lives (ttl in ms of each reader, in the order of fields; -2: expired), token, queue (waiter,
--          timeout and alive, '' if missing), waiting (their number), writers and readers (waiter, ms),
--          leases (permit, ms), leased and expired (their numbers), left (available permits of a limiter),
--          election, opened, queued (clients with a ticket), listening (subscribers of each channel),
--          job (the text of its record)
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads. The keys of read holds derive from the fields of the hash, so they
--          can't be passed in KEYS. They are in the same slot as KEYS[1]
local name, limit, record, shared = KEYS[1], tonumber(ARGV[2]), ARGV[3], ARGV[4]
local longest_quota = 4096 -- as in quota.go
local longest_record = 65536 -- it contains a holder ID
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

local out = {}
local function put(label, value)
  out[#out + 1] = label
  out[#out + 1] = value
end
local function whole(n)
  return string.format('%.0f', n)
end
local function typeOf(key)
  local t = redis.call('TYPE', key)
  return type(t) == 'table' and t.ok or t
end
-- text returns a string value of up to 20 characters, the length of a 64-bit integer, or false.
local function text(key)
  return typeOf(key) == 'string' and redis.call('STRLEN', key) <= 20 and redis.call('GET', key)
end

-- reader_ttl returns the longest ttl among the n read holds of owner. It checks the last 100.
local function reader_ttl(owner, n)
  local longest = -2
  for i = math.max(1, n - 99), n do
    local ttl = redis.call('PTTL', ARGV[1] .. ':' .. owner .. ':rwlock_timeout:' .. whole(i))
    longest = (ttl == -1 or longest == -1) and -1 or math.max(longest, ttl)
  end
  return longest
end

-- available returns the number of permits left in a limiter's window, or -1 if that is unknown.
local function available(rate, interval)
  if typeOf(KEYS[10]) ~= 'zset' then
    return rate
  end
  local edge = whole(now - interval)
  local gone = redis.call('ZCOUNT', KEYS[10], '-inf', '(' .. edge)
  if redis.call('ZCARD', KEYS[10]) == gone then
    return rate
  end
  local free = tonumber(text(KEYS[9]) or '')
  if not free or gone > 10 * limit then
    return free or -1
  end
  for _, member in ipairs(redis.call('ZRANGEBYSCORE', KEYS[10], '-inf', '(' .. edge)) do
    local a, b, c, d = string.byte(member, -4, -1)
    free = free + (d and a + 256 * (b + 256 * (c + 256 * d)) or 0)
  end
  return math.min(free, rate)
end

-- queued returns the number of clients with a ticket that hasn't expired. A client may have several tickets. Those
-- beyond the limit aren't read, and count as one client each. A semaphore has another queue for each number that
-- its waiters have passed to WithLimit.
local function queued()
  local queues, count, seen, budget = { KEYS[12] }, 0, { ['*'] = true }, limit
  for _, n in ipairs(redis.pcall('ZRANGE', KEYS[12] .. ':limits', 0, limit - 1)) do
    queues[#queues + 1] = KEYS[12] .. ':' .. n
  end
  for _, queue in ipairs(queues) do
    local ids = budget > 0 and redis.pcall('ZRANGE', queue, 0, budget - 1) or {}
    local tickets = #ids > 0 and redis.pcall('HMGET', queue .. ':tickets', unpack(ids)) or {}
    local length = redis.pcall('ZCARD', queue)
    if type(length) == 'number' and not tickets.err then
      count, budget = count + length - #ids, budget - #ids
    end
    for i, ticket in ipairs(tickets) do
      local client = string.match(ids[i], '^[^:]*')
      local expires = tonumber(string.match(ticket or '', '^[^,]*,[^,]*,[^,]*,(%d+)') or '0')
      if expires > now and not seen[client] then
        count, seen[client] = count + 1, true
      end
    end
  end
  return count
end

local kind = typeOf(name)
put('now', whole(now))
put('type', kind)
if kind ~= 'none' then
  put('ttl', redis.call('PTTL', name))
end

if kind == 'string' then
  local value = redis.call('STRLEN', name) <= longest_quota and redis.call('GET', name) or ''
  put('text', #value <= 20 and value or '')
  if string.sub(value, 1, 6) == 'quota ' then
    put('quota', value)
  end
  if redis.call('EXISTS', KEYS[11]) == 1 then
    put('opened', 1)
  end
end

if kind == 'hash' then
  local len = redis.call('HLEN', name)
  local config = redis.call('HMGET', name, 'mode', 'rate', 'interval', 'type', 'keepAliveTime')
  local fields, lives = {}, {}
  if len <= limit + 1 then
    fields = redis.call('HGETALL', name)
  else
    for i, label in ipairs({'mode', 'rate', 'interval', 'type', 'keepAliveTime'}) do
      if config[i] then
        fields[#fields + 1], fields[#fields + 2] = label, config[i]
      end
    end
  end
  if config[1] then
    for i = 1, #fields, 2 do
      local n = tonumber(fields[i + 1])
      if fields[i] ~= 'mode' and string.sub(fields[i], -6) ~= ':write' then
        lives[#lives + 1] = n and reader_ttl(fields[i], n) or -2
      end
    end
  end
  put('len', len)
  put('fields', fields)
  put('lives', lives)
  if tonumber(config[2] or '') and tonumber(config[3] or '') and config[4] ~= '1' then
    put('left', whole(available(tonumber(config[2]), tonumber(config[3]))))
  end
end

local function waiters(label, key)
  if typeOf(key) == 'zset' then
    put(label, redis.call('ZRANGE', key, 0, limit - 1, 'WITHSCORES'))
  end
end
if kind == 'hash' or kind == 'none' then
  local token = text(KEYS[2])
  if token then
    put('token', token)
    if typeOf(KEYS[14]) == 'list' then
      put('election', 1)
    end
  end
  if typeOf(KEYS[3]) == 'list' then
    local kept, alive = typeOf(KEYS[4]) == 'zset', typeOf(KEYS[5]) == 'zset'
    local is_known, is_allowed = pcall(redis.acl_check_cmd, 'ZCARD', shared) -- a refusal would be logged
    local is_shared = (is_allowed or not is_known) and type(redis.pcall('ZCARD', shared)) == 'number'
    local queue = {}
    for _, owner in ipairs(redis.call('LRANGE', KEYS[3], 0, limit - 1)) do
      queue[#queue + 1] = owner
      queue[#queue + 1] = kept and redis.call('ZSCORE', KEYS[4], owner) or ''
      queue[#queue + 1] = alive and redis.call('ZSCORE', KEYS[5], owner) or is_shared and redis.call('ZSCORE', shared, owner) or ''
    end
    put('waiting', redis.call('LLEN', KEYS[3]))
    put('queue', queue)
  end
  waiters('writers', KEYS[6])
  waiters('readers', KEYS[7])
end

if (kind == 'string' or kind == 'none') and typeOf(KEYS[8]) == 'zset' then
  put('leased', redis.call('ZCARD', KEYS[8]))
  put('expired', redis.call('ZCOUNT', KEYS[8], '-inf', whole(now)))
  waiters('leases', KEYS[8])
end

local clients = queued()
if clients > 0 then
  put('queued', clients)
end

-- Use pcall: the key may have another type, or be denied.
local length = redis.pcall('STRLEN', record)
if type(length) == 'number' and length > 0 and length <= longest_record then
  local value = redis.pcall('GET', record)
  if type(value) == 'string' then
    put('job', value)
  end
end

-- Use pcall: the ACL user may lack the permission, and an old server may lack the command.
local listen = {}
for _, numbers in ipairs({
  redis.pcall('PUBSUB', 'NUMSUB', unpack(ARGV, 5)),
  redis.pcall('PUBSUB', 'SHARDNUMSUB', unpack(ARGV, 5)),
}) do
  for i = 2, numbers.err and 0 or #numbers, 2 do
    listen[i / 2] = (listen[i / 2] or 0) + tonumber(numbers[i])
  end
end
put('listening', listen)
return out
