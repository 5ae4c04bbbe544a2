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
for _, command in ipairs({
  { 'hmget', queue, 'ping' },
  { 'zadd', queue, 'XX', 0, 'ping' },
  { 'zrange', queue, 0, 0 },
  { 'zrank', queue, 'ping' },
  { 'zrem', queue, 'ping' },
}) do
  local reply = redis.pcall(unpack(command))
  if type(reply) == 'table' and reply.err then
    rejected[#rejected + 1] = command[1]
  end
end
return rejected
