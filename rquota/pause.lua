-- pause.lua: let no call of a quota pass for some time.
--
-- KEYS[1]  quota     see state.lua
-- ARGV[1]  duration  microseconds
--
-- Returns  1
-- Writes   KEYS[1]; a pause is never shortened      Publishes  nothing
-- Repeat   safe: a duplicate only pauses for longer, so less passes
local quota = parse(redis.call('GET', KEYS[1]), redis.call('TIME'))
if not quota then
  return redis.error_reply('WRONGTYPE holdfast: a string that is not a quota')
end
quota.paused_until = math.max(quota.paused_until, quota.now + ARGV[1])
store(quota)
return 1
