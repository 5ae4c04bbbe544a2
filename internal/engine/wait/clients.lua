-- clients.lua: how the operations of semaphores, limiters and quotas reach the queue of clients. It follows record.lua and
-- queue.lua. The operations of an ask begin with queued and end with settle, which the primitive defines with finish_ask.
--
-- KEYS     none of its own
-- ARGV     of queued: the two arguments of queue.lua, then the name and the arguments of an acquisition
--          of settle: the two arguments of queue.lua
--
-- Returns  queued: the reply of the acquisition. settle: 0, or '0:status' if the queue was used
-- Writes   the queue, and what the acquisition writes      Publishes  likewise
-- Repeat   see record.lua and queue.lua
--
-- It uses these fields of cmd; see perform.lua:
--
--   ask          from queued until settle
--   needs_publish  see open in queue.lua
--   freed        the permits that the releases of this command have freed, or nil
--   subscribers  that the last of those releases has reached, or nil

-- open_queue returns the queue of an ask. Unless create is set, it returns nothing if nobody else may be waiting.
local function open_queue(cmd, ask, create)
  if not ask.queue then
    ask.is_empty = ask.is_empty or not create and redis.pcall('EXISTS', ask.key) ~= 1
    ask.queue = (create or not ask.is_empty or (cmd.subscribers or 0) > 0) and load_queue().open(ask.key, ask.request, now)
  end
  if ask.queue then
    ask.queue.needs_publish = cmd.needs_publish
  end
  if ask.queue and cmd.subscribers then
    ask.queue:released(cmd.subscribers)
    cmd.subscribers = nil
  end
  return ask.queue
end

-- share returns how many of the free permits the ask may take. For capacity, see walk.lua.
local function share(cmd, free, capacity)
  local ask = cmd.ask
  if ask and not ask.reserved then
    local contested = free - (cmd.freed and string.sub(ask.request, 1, 4) == 'keep' and cmd.freed or 0)
    local queue = contested > 0 and open_queue(cmd, ask)
    ask.reserved = queue and contested - queue:share(contested, capacity) or 0
  end
  return free - (ask and ask.reserved or 0)
end

-- note records that an acquisition took some permits, and the size of its request that was refused, if any.
local function note(cmd, taken, refused)
  local ask = cmd.ask
  if ask then
    ask.taken = ask.taken + taken
    ask.want = refused and math.min(ask.want or refused, refused) or ask.want
  end
end

function operations.queued(cmd, key, request, ...)
  cmd.ask = { key = key, request = request, taken = 0, is_empty = false, queue = false, reserved = false }
  return cmd:run(...)
end

-- finish_ask returns the queue to settle, if there is one, and its arguments taken and want.
local function finish_ask(cmd, key, request)
  local ask = cmd.ask or { key = key, request = request, is_empty = false, queue = false }
  local queue = open_queue(cmd, ask, ask.want)
  cmd.ask, cmd.freed = nil, nil
  return queue, ask.taken, ask.want
end
