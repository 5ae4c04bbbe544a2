-- lib_clients.lua: how the scripts of locks reach the queue of clients. It follows queue.lua.
--
-- KEYS     see the script that follows
-- ARGV     two that the script names; see queue.lua
--
-- Returns  nothing: this file only defines a function
-- Repeat   see queue.lua

-- open_queue opens the queue whose arguments begin at ARGV[at]. It returns nil if there are none, or if the queue doesn't
-- exist and create isn't set. now may be nil.
local function open_queue(at, create, now)
  if ARGV[at] and (create or (tonumber(redis.pcall('PTTL', ARGV[at])) or -2) ~= -2) then
    local time = now or redis.call('TIME')
    return load_queue().open(ARGV[at], ARGV[at + 1], now or time[1] * 1000 + math.floor(time[2] / 1000))
  end
end
