-- report.lua: replace one client's report, remove expired ones, and return those of other clients.
--
-- KEYS[1]  reports   hash: 'report <part> <server time in ms> <seq> <bytes> <client>' -> that part, as JSON.
--                    The field says all that is needed here, so no value is loaded without a reason
-- ARGV[1]  client    its ID
-- ARGV[2]  seq       grows with each report of the client
-- ARGV[3]  lifetime  of a report, in ms
-- ARGV[4]  waits     the part 'waits', or 'queued' (see priority); '' if it is empty
-- ARGV[5]  holds     the part 'holds'; '' if it is empty
-- ARGV[6]  fetch     the parts of others to return: '', 'waits', 'queued' (with 'waits') or 'all'
-- ARGV[7]  first     a client whose holds are returned before those of others; may be ''
-- ARGV[8]  budget    bytes to return at most. Waits go before holds, and small parts before large ones
-- ARGV[9]  priority  the waits are stored as 'waits' if fewer others are, and displace parts 'queued' if need be.
--                    Otherwise they are stored as 'queued' if there is room
--
-- Returns  {now, flags, then field and value of each part}. The flags are 1 unless HMGET was refused,
--          2 if there was no room for the waits, and 4 if there was none for the holds. With 2, no parts follow
--          WRONGTYPE if the key holds anything else; nothing was written
-- Writes   KEYS[1] and its expiry      Publishes  nothing
-- Repeat   safe: a duplicate or a delayed report doesn't replace a newer one. If there is none, it shows
--          for one lifetime. It can't confirm a deadlock, because the time of its snapshot is in the value
local key, client, seq, lifetime = KEYS[1], ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local fetch, first, budget = ARGV[6], ARGV[7], tonumber(ARGV[8])
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

local max_waits, max_holds = 100, 300 -- every write walks all fields, so the cost grows with their square
local outdated, others, count, queued = {}, {}, { waits = 0, queued = 0, holds = 0 }, {}
for _, field in ipairs(redis.call('HKEYS', key)) do
  local part, at, n, size, writer = string.match(field, '^report (%a+) (%d+) (%d+) (%d+) (%S+)$')
  if not part then
    return redis.error_reply('WRONGTYPE holdfast: a hash that holds no reports')
  elseif writer == client and tonumber(n) >= seq then
    return { now, 1 }
  elseif writer == client or math.abs(now - tonumber(at)) > lifetime then
    outdated[#outdated + 1] = field
  else
    count[part] = (count[part] or 0) + 1
    if part == 'queued' then
      queued[count.queued] = field
    end
    if fetch == 'all' or fetch == part or fetch == 'queued' and part == 'waits' then
      local rank = part == 'waits' and 0 or writer == first and 1 or 2
      others[#others + 1] = { field = field, size = tonumber(size), rank = rank }
    end
  end
end

local parts, flags = {}, 0
if ARGV[4] ~= '' then
  local excess = count.waits + count.queued + 1 - max_waits
  if count.waits < tonumber(ARGV[9]) then
    parts.waits = ARGV[4]
    for i = 1, math.min(excess, count.queued) do
      outdated[#outdated + 1] = queued[i]
    end
  elseif excess <= 0 then
    parts.queued = ARGV[4]
  else
    flags, others = 2, {}
  end
end
if ARGV[5] ~= '' then
  if count.holds < max_holds then
    parts.holds = ARGV[5]
  else
    flags = flags + 4
  end
end

-- HSET comes first: Redis checks its memory limit only at the first write of a script.
for part, value in pairs(parts) do
  redis.call('HSET', key, string.format('report %s %.0f %s %d %s', part, now, ARGV[2], #value, client), value)
  redis.call('PEXPIRE', key, ARGV[3])
end
for _, field in ipairs(outdated) do
  redis.call('HDEL', key, field)
end

table.sort(others, function(a, b)
  return a.rank < b.rank or a.rank == b.rank and a.size < b.size
end)
local reply = { now, flags + 1 }
for _, other in ipairs(others) do
  if other.size <= budget then
    budget = budget - other.size
    local values = redis.pcall('HMGET', key, other.field)
    if not values or values.err then
      return { now, flags }
    end
    if values[1] then -- unless it was displaced
      reply[#reply + 1], reply[#reply + 2] = other.field, values[1]
    end
  end
end
return reply
