-- reports.lua: read the reports of all clients.
--
-- KEYS[1]  reports  see report.lua
-- ARGV     none
--
-- Returns  {now, 1, then field and value of each part}
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads
local clock = redis.call('TIME')
local reply = { clock[1] * 1000 + math.floor(clock[2] / 1000), 1 }
for i, item in ipairs(redis.call('HGETALL', KEYS[1])) do
  reply[i + 2] = item
end
return reply
