-- clients.lua: how the operations of semaphores and limiters reach the queue of clients. It follows record.lua and
-- queue.lua. The operations of an ask begin with queued and end with settle.
--
-- KEYS     none of its own
-- ARGV     of queued: the three arguments of queue.lua, then the name and the arguments of an acquisition
--          of settle: the three arguments of queue.lua
--
-- Returns  queued: the reply of the acquisition. settle: 0, or '0:status' if the queue was used
-- Writes   the queue, and what the acquisition writes      Publishes  likewise
-- Repeat   see record.lua and queue.lua

-- The primitive sets this to a function that returns how many permits are free, and for a limiter its rate and
-- a function that estimates DueIn for a place and a request; see Status in package sched. Its argument is the key of the queue.
-- It returns nil if the primitive has no queue.
local count_free
local freed, subscribers = 0, nil -- of the releases in this command: their permits, and whom the last one reached
local ask                         -- from queued until settle

-- open returns the queue of a, an ask. Unless force is set, it returns nil if nobody else may be waiting.
local function open(a, force)
  if not a.queue then
    a.is_empty = a.is_empty or not force and redis.pcall('EXISTS', a.key) ~= 1
    a.queue = (force or not a.is_empty or (subscribers or 0) > 0) and open_queue(a.key, a.channel, a.request, now)
  end
  if a.queue and subscribers then
    a.queue.released(subscribers)
    subscribers = nil
  end
  return a.queue
end

-- share returns how many of the free permits the ask may take. For capacity, see walk in queue.lua.
local function share(free, capacity)
  if ask and not ask.reserved then
    local contested = free - (string.sub(ask.request, 1, 4) == 'keep' and freed or 0)
    local queue = contested > 0 and open(ask)
    ask.reserved = queue and contested - queue.share(contested, capacity) or 0
  end
  return free - (ask and ask.reserved or 0)
end

-- note records that an acquisition took some permits, and the size of its request that was refused, if any.
local function note(taken, refused)
  if ask then
    ask.taken = ask.taken + taken
    ask.want = refused and math.min(ask.want or refused, refused) or ask.want
  end
end

function operations.queued(key, channel, request, name, ...)
  ask = { key = key, channel = channel, request = request, taken = 0 }
  return operations[name](...)
end

function operations.settle(key, channel, request)
  local a = ask or { key = key, channel = channel, request = request }
  local queue = open(a, a.want)
  ask, freed = nil, 0
  if not queue then
    return 0
  end
  local free, capacity, due_in = count_free(a.key)
  if not free then -- the client leaves
    free, a.want = 0, nil
  end
  local status = queue.settle(free, capacity, a.taken, a.want)
  local place = due_in and tonumber(string.match(status, '^%d+')) or 0
  return '0:' .. status .. (place > 1 and string.format(',%.0f', due_in(place, a.want)) or '')
end
