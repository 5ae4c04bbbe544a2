-- pause.lua: let no call of a quota pass for some time.
--
-- KEYS[1]  quota     see state.lua
-- ARGV[1]  duration  microseconds
--
-- Returns  1
-- Writes   KEYS[1]; a pause is never shortened      Publishes  nothing
-- Repeat   safe: a duplicate only pauses for longer, so less passes
local clock = redis.call('TIME')
local now = clock[1] * 1000000 + clock[2]
local paused_until, usages = parse(redis.call('GET', KEYS[1]), now)
if not paused_until then
  return redis.error_reply(not_a_quota)
end
store(math.max(paused_until, now + ARGV[1]), usages, now)
return 1
