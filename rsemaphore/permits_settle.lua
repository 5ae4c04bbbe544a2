-- permits_settle.lua: offer the free permits to the queue of clients.
--
-- KEYS     see expired.lua
-- ARGV     see clients.lua
--
-- Returns  see clients.lua
-- Writes   the queue      Publishes  see queue.lua
-- Repeat   see record.lua
function operations.settle(cmd, key, request)
  local queue, taken, want = finish_ask(cmd, key, request)
  if not queue then
    return 0
  end
  local limit, free, _, expired = queue.limit, read_state()
  return '0:' .. queue:settle(free and limit and limit - redis.call('ZCARD', permits) + expired or free, nil, taken, want)
end
