-- store.lua: how the queue of clients is stored. It follows ticket.lua. For q, see open in queue.lua.
--
-- KEYS     none: the first key is an argument, so that a denied or migrating queue fails no script. All are in the name's slot:
--          q.key      sorted set: ticket ID -> its time of arrival
--          q.tickets  hash: ticket ID -> ticket; '', '+' and '!' -> header, see read_header
--          queue:limits  sorted set: each limit n for which queue:n exists
-- ARGV     none
--
-- Returns  nothing: this file only defines functions
-- Writes   these keys, which expire with their last ticket      Publishes  nothing
-- Repeat   see queue.lua
local max_steps = 100      -- of one loop over tickets; they take Redis a third of a millisecond
local refusal_life = 1000  -- how long a status reports a refused PUBLISH; see rivals.go
local max_life = 345600000 -- 4 days: longer than any ticket lasts; see pace in contender.go

-- is_temporary reports whether an error passes by itself, unlike a missing permission.
local function is_temporary(err)
  if string.find(err, 'permissions') then -- it quotes a user or a key, whose name may contain anything
    return false
  end
  local mentions_cluster = '[Cc]luster' -- a cluster's errors have no common code inside a script
  for _, pattern in ipairs({ 'OOM', 'READONLY', 'MISCONF', 'NOREPLICAS', mentions_cluster, 'slot' }) do
    if string.find(err, pattern) then
      return true
    end
  end
end

-- read_header sets q.stored to this client's ticket in Redis, and q.head to the header:
--
--   last          the highest regular score
--   moving_until  until then the queue counts as moving, so the front needn't listen on the shared channel
--   outsiders_at  the outsiders get no ticket before then
--   expires       of the ticket that lasts longest
--   front         the ticket that was last told that it is the front
--   second        likewise for the one behind it, in the queue of a limiter
--   has_silent_rival  Redis has lately refused a PUBLISH. The field '!' has the time, and exists only after such a refusal
--
-- It fails while the slot migrates, unless both keys are on this node: a copy on the target would abort the migration.
local function read_header(q)
  local both = q.clustered and redis.pcall('EXISTS', q.key, q.tickets)
  if type(both) == 'table' and is_temporary(both.err) then
    error(both)
  end
  local values = redis.call('HMGET', q.tickets, '', q.me.id, '+', '!')
  local last, moving_until, outsiders_at, expires, front = string.match(values[1] or '', '^(%d+),(%d+),(%d+),(%d+),(.*)$')
  local function soon(time) -- the clock may have been set back
    time = tonumber(time) or 0
    return time <= q.now + 2 * max_grace and time or 0
  end
  q.stored = redis.call('ZRANK', q.key, q.me.id) and parse_ticket(q.me.id, values[2])
  q.head = {
    last = tonumber(last) or 0, moving_until = soon(moving_until), outsiders_at = soon(outsiders_at),
    expires = math.min(tonumber(expires) or 0, q.now + max_life), front = not q.wakes_front and front or '', second = values[3] or '',
    has_silent_rival = math.abs(q.now - (tonumber(values[4] or 0) or 0)) < refusal_life,
  }
end

local function write_header(q)
  local head = q.head
  local ttl = string.format('%.0f', math.max(head.expires, head.moving_until, head.outsiders_at, q.now) - q.now)
  redis.call('PEXPIRE', q.key, ttl)
  redis.call('HSET', q.tickets, '',
    string.format('%.0f,%.0f,%.0f,%.0f,', head.last, head.moving_until, head.outsiders_at, head.expires) .. head.front,
    '+', head.second)
  if q.is_unpublished then
    redis.call('HSET', q.tickets, '!', string.format('%.0f', q.now))
  end
  redis.call('PEXPIRE', q.tickets, ttl)
end

-- list_queue keeps a queue that has a limit in the list of those, where package inspect finds it.
local function list_queue(q)
  local list, ttl = string.sub(q.key, 1, -#q.limit - 1) .. 'limits', redis.call('PTTL', q.key)
  if ttl <= 0 then
    redis.call('ZREM', list, q.limit)
    return
  end
  redis.call('ZADD', list, 0, q.limit)
  if redis.call('PTTL', list) < ttl then
    redis.call('PEXPIRE', list, string.format('%.0f', ttl))
  end
end

local function id_at(q, rank)
  return redis.call('ZRANGE', q.key, rank, rank)[1]
end

local function read_ticket(q, id)
  if id == q.me.id and q.is_refreshed then
    return q.me
  end
  return parse_ticket(id, redis.call('HMGET', q.tickets, id)[1])
end

local function write_ticket(q, t)
  redis.call('HSET', q.tickets, t.id, format_ticket(t))
  q.wrote = true
end

local function drop(q, id)
  redis.call('ZREM', q.key, id)
  redis.call('HDEL', q.tickets, id)
end

-- insert gives a ticket the place of a time of arrival.
local function insert(q, t, arrival)
  q.head.last, t.arrival = math.max(q.head.last, arrival), string.format('%.0f', arrival)
  redis.call('ZADD', q.key, t.arrival, t.id)
  if q.head.front == '' then -- the keys may be new, and the script may fail before write_header
    redis.call('PEXPIRE', q.key, string.format('%.0f', max_grace))
    redis.call('PEXPIRE', q.tickets, string.format('%.0f', max_grace))
  end
end

local function move_to_back(q, t)
  insert(q, t, math.max(q.head.last + 1, q.now))
end

-- sweep removes the ticket at a rank for as long as it has expired. It is for those that no walk reaches.
local function sweep(q, rank)
  for _ = 1, max_steps do
    local id = id_at(q, rank)
    local t = id and read_ticket(q, id)
    if not t or t == q.me or t.expires > q.now then
      return
    end
    drop(q, id)
  end
end

-- pass_over moves a ticket behind all useful ones, where the one with the most time left is first.
local function pass_over(q, t)
  sweep(q, -1)
  t.useful = 0
  write_ticket(q, t)
  redis.call('ZADD', q.key, string.format('%.0f', huge - t.expires), t.id)
end
