-- queue.lua: run the commands that the queue of clients needs beyond those of a lock, on a missing key.
--
-- KEYS[1]  probe  selects the server; it isn't accessed
-- ARGV[1]  queue  a key in the slot of KEYS[1] that doesn't exist. Like a lock's queue, it isn't in KEYS
--
-- Returns  the commands that the server rejected, in lower case
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it changes nothing
local queue = ARGV[1]

local rejected = {}
local function check(command, reply)
  if type(reply) == 'table' and reply.err then
    rejected[#rejected + 1] = command
  end
end

check('hmget', redis.pcall('HMGET', queue, 'ping'))
check('zadd', redis.pcall('ZADD', queue, 'XX', 0, 'ping'))
check('zrange', redis.pcall('ZRANGE', queue, 0, 0))
check('zrank', redis.pcall('ZRANK', queue, 'ping'))
check('zrem', redis.pcall('ZREM', queue, 'ping'))
return rejected
