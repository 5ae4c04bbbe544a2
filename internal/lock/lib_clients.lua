-- lib_clients.lua: how the scripts of locks reach the queue of clients. It follows queue.lua.
--
-- KEYS     see the script that follows
-- ARGV     three that the script names; see queue.lua
--
-- Returns  nothing: this file only defines functions
-- Repeat   see queue.lua

-- has_tickets reports whether the queue exists. key may be nil.
local function has_tickets(key)
  local ttl = key and redis.pcall('PTTL', key)
  return type(ttl) == 'number' and ttl ~= -2
end

-- open_lock_queue opens the queue whose arguments begin at ARGV[at]. It returns nil if there are none.
local function open_lock_queue(at, now)
  if ARGV[at] then
    local time = now or redis.call('TIME')
    return open_queue(ARGV[at], ARGV[at + 1], ARGV[at + 2], now or time[1] * 1000 + math.floor(time[2] / 1000))
  end
end
