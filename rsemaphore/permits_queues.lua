-- permits_queues.lua: list the queues of clients that have a limit, so that package inspect finds them.
--
-- KEYS     none of its own. Like the queues, the list is in the name's slot, and its errors are caught:
--          queue:limits  sorted set: each limit n for which queue:n exists
-- ARGV     those of settle in clients.lua
--
-- Returns  the reply of settle
-- Writes   the list, which expires with its last queue, and what settle writes      Publishes  what settle does
-- Repeat   see record.lua
local settle = operations.settle

function operations.settle(key, ...)
  local reply = settle(key, ...)
  local queue, limit = string.match(reply ~= 0 and key or '', '^(.*):(%d+)$')
  if limit then
    pcall(function()
      local list, ttl = queue .. ':limits', redis.call('PTTL', key)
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
  return reply
end
