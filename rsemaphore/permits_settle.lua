-- permits_settle.lua: offer the free permits to the queue of clients. It also lists the queues that have a limit, so that
-- package inspect finds them.
--
-- KEYS     see expired.lua. Like the queues, the list is in the name's slot, and its errors are caught:
--          queue:limits  sorted set: each limit n for which queue:n exists
-- ARGV     see clients.lua
--
-- Returns  see clients.lua
-- Writes   the queue, and the list, which expires with its last queue      Publishes  see queue.lua
-- Repeat   see record.lua
function operations.settle(cmd, key, request)
  local queue, taken, want = finish_ask(cmd, key, request)
  if not queue then
    return 0
  end
  local limit, free, _, expired = queue.limit, read_state()
  local status = queue:settle(free and limit and limit - redis.call('ZCARD', permits) + expired or free, nil, taken, want)
  if limit then
    pcall(function()
      local list, ttl = string.sub(key, 1, -#limit - 1) .. 'limits', redis.call('PTTL', key)
      if ttl <= 0 then
        redis.call('ZREM', list, limit)
        return
      end
      redis.call('ZADD', list, 0, limit)
      if redis.call('PTTL', list) < ttl then
        redis.call('PEXPIRE', list, ttl)
      end
    end)
  end
  return '0:' .. status
end
